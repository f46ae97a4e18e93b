using System.Globalization;
using Akka.Configuration;
using Firecloud.Transport;

namespace Firecloud.Actors.Settings;

/// <summary>
/// Reads and validates HOCON settings. Each error message names the setting, its value, the allowed range and the remedy.
/// </summary>
/// <param name="config">The configuration section, including its defaults.</param>
/// <param name="path">The full path of the section, which is used in error messages.</param>
internal sealed class ConfigReader(Config config, string path)
{
    private const long MiB = 1 << 20;
    private const long TiB = 1L << 40;

    public string Name(string key) => $"{path}.{key}";

    public ConfigReader Section(string key) => new(config.GetConfig(key), Name(key));

    public int Int(string key, long least, long most) => (int)Checked(key, () => config.GetLong(key), least, most, "");

    /// <summary>Reads a listen address, or returns null if the setting is an empty string.</summary>
    public ListenAddress? Listen(string key)
    {
        var text = Text(key);
        if (text.Length == 0)
            return null;
        return ListenAddress.TryRead(Name(key), text)
            ?? throw Wrong(
                key,
                text,
                "not a valid address. Use host:port with a port from 0 to 65535 (0 selects any free port), for example 127.0.0.1:7379."
            );
    }

    public int Milliseconds(string key, long least, long most) =>
        (int)Checked(key, () => (long)config.GetTimeSpan(key, null, allowInfinite: false).TotalMilliseconds, least, most, " ms");

    public int Bytes(string key, long least, long most) =>
        (int)Checked(key, () => config.GetByteSize(key) ?? throw new FormatException("no size"), least, most, " B");

    /// <summary>Reads a size in bytes that may exceed 2 GiB.</summary>
    public long LongBytes(string key, long least, long most) =>
        Checked(key, () => config.GetByteSize(key) ?? throw new FormatException("no size"), least, most, " B");

    /// <summary>
    /// Reads a memory limit in bytes. The value must be at least 1 MiB, or 0 to use one eighth of the memory that is available to
    /// the runtime.
    /// </summary>
    /// <param name="key">The name of the setting, relative to the section.</param>
    /// <param name="most">The upper bound, in bytes, for the limit that is calculated when the setting is 0.</param>
    public long MemoryBytes(string key, long most) =>
        LongBytes(key, 0, TiB) switch
        {
            0 => AvailableMemory.Share(most, part: 8),
            < MiB and var few => throw Wrong(key, $"{few} B", $"too small. Use 0 for the default, or a size from {MiB} B to {TiB} B."),
            var bytes => bytes,
        };

    public bool OnOff(string key) => Read(key, () => config.GetBoolean(key), "on or off");

    public string Text(string key) => Read(key, () => config.GetString(key), "a string");

    public IList<string> Texts(string key) => SettingTypes.Strings(config, key);

    public IReadOnlyList<int> Ints(string key) =>
        [
            .. Texts(key)
                .Select(text =>
                    int.TryParse(text, CultureInfo.InvariantCulture, out var value)
                        ? value
                        : throw Wrong(key, text, "not an integer. Use a list of integers, for example [2, 1, 1, 1].")
                ),
        ];

    /// <summary>Creates an exception whose message names an invalid setting, its value and the remedy.</summary>
    public ConfigurationException Wrong(string key, string value, string whatToDo) => new($"{Name(key)} = {value}: {whatToDo}");

    private long Checked(string key, Func<long> read, long least, long most, string unit)
    {
        var value = Read(key, read, $"a number from {least}{unit} to {most}{unit}");
        if (value >= least && value <= most)
            return value;
        throw Wrong(
            key,
            value.ToString(CultureInfo.InvariantCulture) + unit,
            $"out of range. The allowed range is {least}{unit} to {most}{unit}."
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
            throw Wrong(key, config.GetString(key, "(missing)") ?? "null", $"cannot be parsed. Expected {expected}.");
        }
    }
}
