using System.Globalization;
using Akka.Configuration;
using Firecloud.Transport;

namespace Firecloud.Actors.Settings;

/// <summary>Reads HOCON values with their limits: an error names the key, the value, the limit and the remedy.</summary>
/// <param name="config">The section, defaults included.</param>
/// <param name="path">The section's own path, for messages.</param>
internal sealed class ConfigReader(Config config, string path)
{
    private const long MiB = 1 << 20;
    private const long TiB = 1L << 40;

    public string Name(string key) => $"{path}.{key}";

    public ConfigReader Section(string key) => new(config.GetConfig(key), Name(key));

    public int Int(string key, long least, long most) => (int)Checked(key, () => config.GetLong(key), least, most, "");

    /// <summary>Where a server listens; null for an empty text.</summary>
    public ListenAddress? Listen(string key)
    {
        var text = Text(key);
        if (text.Length == 0)
            return null;
        return ListenAddress.TryRead(Name(key), text)
            ?? throw Wrong(
                key,
                text,
                "not an address; write host:port, port 0 to 65535 (0: any that is free), for example 127.0.0.1:7379."
            );
    }

    public int Milliseconds(string key, long least, long most) =>
        (int)Checked(key, () => (long)config.GetTimeSpan(key, null, allowInfinite: false).TotalMilliseconds, least, most, " ms");

    public int Bytes(string key, long least, long most) =>
        (int)Checked(key, () => config.GetByteSize(key) ?? throw new FormatException("no size"), least, most, " B");

    /// <summary>A size that may be more than 2 GiB.</summary>
    public long LongBytes(string key, long least, long most) =>
        Checked(key, () => config.GetByteSize(key) ?? throw new FormatException("no size"), least, most, " B");

    /// <summary>A bound of memory, at least 1 MiB; 0 is an eighth of what the runtime may use.</summary>
    /// <param name="key">The setting.</param>
    /// <param name="most">Most bytes that 0 can be.</param>
    public long MemoryBytes(string key, long most) =>
        LongBytes(key, 0, TiB) switch
        {
            0 => AvailableMemory.Share(most, part: 8),
            < MiB and var few => throw Wrong(key, $"{few} B", $"too small; 0 for the default, or {MiB} B to {TiB} B."),
            var bytes => bytes,
        };

    public bool OnOff(string key) => Read(key, () => config.GetBoolean(key), "on or off");

    public string Text(string key) => Read(key, () => config.GetString(key), "a text");

    public IList<string> Texts(string key) => SettingTypes.Strings(config, key);

    public IReadOnlyList<int> Ints(string key) =>
        [
            .. Texts(key)
                .Select(text =>
                    int.TryParse(text, CultureInfo.InvariantCulture, out var value)
                        ? value
                        : throw Wrong(key, text, "not a whole number; give a list like [2, 1, 1, 1].")
                ),
        ];

    /// <summary>An error that names a key and its value.</summary>
    public ConfigurationException Wrong(string key, string value, string whatToDo) => new($"{Name(key)} = {value}: {whatToDo}");

    private long Checked(string key, Func<long> read, long least, long most, string unit)
    {
        var value = Read(key, read, $"a number from {least}{unit} to {most}{unit}");
        if (value >= least && value <= most)
            return value;
        throw Wrong(
            key,
            value.ToString(CultureInfo.InvariantCulture) + unit,
            $"out of range; {least}{unit} to {most}{unit} are allowed."
        );
    }

    private T Read<T>(string key, Func<T> read, string expected)
    {
        try
        {
            return read() ?? throw new FormatException("null");
        }
        catch (Exception e) when (e is not ConfigurationException)
        {
            throw Wrong(key, config.GetString(key, "(missing)") ?? "null", $"can't be read; give {expected}.");
        }
    }
}
