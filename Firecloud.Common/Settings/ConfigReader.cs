using System.Globalization;
using Akka.Configuration;
using Firecloud.Common.Addresses;

namespace Firecloud.Common.Settings;

/// <summary>
/// Reads and validates HOCON settings. Each error message names the setting, its value, the allowed range and the remedy.
/// </summary>
/// <param name="config">The configuration section, including its defaults.</param>
/// <param name="path">The full path of the section, which is used in error messages.</param>
internal sealed class ConfigReader(Config config, string path)
{
    private const long MinBytesWithoutUnit = 1024;
    private const long MiB = 1 << 20;
    private const long TiB = 1L << 40;

    public string GetFullName(string key) => $"{path}.{key}";

    public ConfigReader GetSection(string key) => new(config.GetConfig(key), GetFullName(key));

    public int ReadInt(string key, long min, long max) => (int)ReadInRange(key, () => config.GetLong(key), min, max, "");

    /// <summary>Reads the lowercase name of an enum value.</summary>
    /// <param name="key">The name of the setting, relative to the section.</param>
    /// <param name="choices">The allowed values, for the error message.</param>
    public T ReadChoice<T>(string key, string choices)
        where T : struct, Enum
    {
        var text = ReadString(key);
        return text.All(char.IsAsciiLetterLower) && Enum.TryParse<T>(text, ignoreCase: true, out var choice)
            ? choice
            : throw InvalidSetting(key, text, $"must be {choices}.");
    }

    /// <summary>Reads a list of distinct host:port addresses.</summary>
    public List<(string Host, int Port)> ReadMembers(string key)
    {
        List<(string, int)> members = [];
        foreach (var text in ReadStrings(key))
        {
            if (HostPort.ParseOrGetError(text, out var host, out var port) is { } error)
                throw InvalidSetting(key, $"\"{text}\"", error);
            if (members.Contains((host, port)))
                throw InvalidSetting(
                    key,
                    $"\"{text}\"",
                    $"Two members have the address {host}:{port}. Each member must have a unique address."
                );
            members.Add((host, port));
        }
        return members;
    }

    /// <summary>
    /// Reads the path of a PEM file. If the setting holds the file's content instead of a path, it is rejected and the value is
    /// left out of the error message.
    /// </summary>
    public string ReadPemPath(string key) =>
        ReadString(key) is var file && SecretFile.IsContent(file)
            ? throw InvalidSetting(key, "***", "the value looks like the content of a file. Specify the path of a PEM file.")
            : file;

    /// <summary>Reads the path of a file or directory that need not exist, so that a mistyped path would go unnoticed.</summary>
    public string ReadPath(string key)
    {
        var text = ReadString(key);
        return TypedText.FindPathMistake(text) is { } mistake ? throw InvalidSetting(key, text, mistake) : text;
    }

    public int ReadMilliseconds(string key, long min, long max) =>
        (int)ReadInRange(
            key,
            () => (long?)Quantities.ParseDuration(config.GetString(key))?.TotalMilliseconds,
            min,
            max,
            " ms",
            $", {Quantities.DurationHint}"
        );

    /// <summary>Reads a duration of whole milliseconds, and returns it in microseconds.</summary>
    public long ReadMicroseconds(string key, long minMs, int maxMs) => 1000L * ReadMilliseconds(key, minMs, maxMs);

    public int ReadBytes(string key, long min, long max) => (int)ReadLongBytes(key, min, max);

    /// <summary>
    /// Reads a size in bytes. The value 0 selects <paramref name="autoBytes"/>, rounded down to whole mebibytes so that similar
    /// machines select the same size.
    /// </summary>
    public long ReadBytesOrAuto(string key, long min, long max, long autoBytes) =>
        ReadLongBytes(key, 0, TiB) == 0 ? autoBytes / MiB * MiB : ReadLongBytes(key, min, max);

    /// <summary>Reads a size in bytes that may exceed 2 GiB.</summary>
    public long ReadLongBytes(string key, long min, long max)
    {
        var bytes = ReadInRange(
            key,
            () => Quantities.ParseBytes(config.GetString(key)),
            min,
            max,
            " B",
            $", {Quantities.SizeHint}"
        );
        var mayMeanLargerUnit = bytes is > 0 and < MinBytesWithoutUnit && bytes * 1000 <= max;
        return mayMeanLargerUnit && char.IsAsciiDigit(config.GetString(key).TrimEnd()[^1])
            ? throw InvalidSetting(
                key,
                $"{bytes}",
                $"the unit is missing. Expected a number with a unit, such as {bytes} B, {bytes} KiB or {bytes} MiB."
            )
            : bytes;
    }

    /// <summary>Reads a memory limit in bytes. The value must be at least 1 MiB, or 0 for the planned limit.</summary>
    public long ReadMemoryLimit(string key, long plannedBytes) =>
        ReadLongBytes(key, 0, TiB) switch
        {
            0 => plannedBytes,
            < MiB and var size => throw InvalidSetting(
                key,
                $"{size} B",
                $"too small. Use 0 for the default, or a size from {MiB} B to {TiB} B."
            ),
            var bytes => bytes,
        };

    public bool ReadBoolean(string key) => Read(key, () => config.GetBoolean(key), "on or off");

    public string ReadString(string key) => Read(key, () => config.GetString(key), "a string");

    public List<string> ReadStrings(string key) => SettingTypes.GetStrings(config, key);

    public IReadOnlyList<int> ReadInts(string key) =>
        [
            .. ReadStrings(key)
                .Select(text =>
                    int.TryParse(text, CultureInfo.InvariantCulture, out var value)
                        ? value
                        : throw InvalidSetting(key, text, "not an integer. Use a list of integers, for example [2, 1, 1, 1].")
                ),
        ];

    /// <summary>Creates an exception whose message names an invalid setting, its value and the remedy.</summary>
    public ConfigurationException InvalidSetting(string key, string value, string remedy) =>
        new($"{GetFullName(key)} = {value}: {remedy}");

    private long ReadInRange(string key, Func<long?> read, long min, long max, string unit, string hint = "")
    {
        var value = Read(key, read, $"a number from {min}{unit} to {max}{unit}{hint}")!.Value;
        if (value >= min && value <= max)
            return value;
        throw InvalidSetting(
            key,
            value.ToString(CultureInfo.InvariantCulture) + unit,
            $"out of range. The allowed range is {min}{unit} to {max}{unit}."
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
            throw InvalidSetting(key, config.GetString(key, "(missing)") ?? "null", $"cannot be parsed. Expected {expected}.");
        }
    }
}
