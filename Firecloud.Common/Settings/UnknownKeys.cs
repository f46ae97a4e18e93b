using Akka.Configuration;
using Akka.Configuration.Hocon;

namespace Firecloud.Common.Settings;

/// <summary>Detects unknown settings, so that a misspelled name does not silently leave the default in effect.</summary>
internal static class UnknownKeys
{
    // These section names are ignored when looking for a similar setting to suggest, so that a setting placed in the wrong
    // section still gets a suggestion.
    private static readonly string[] Sections = ["akka", "remote", "firecloud-udp", "firecloud", "advanced", "security", "resp"];

    /// <summary>Throws if the reference configuration does not define one of the given settings.</summary>
    /// <exception cref="ConfigurationException">
    /// A setting is unknown. The message suggests a known setting with a similar name, if there is one.
    /// </exception>
    public static void ThrowIfUnknown(IEnumerable<string> paths, Config reference)
    {
        var known = GetPaths(reference.Root).ToList();
        if (paths.Except(known).FirstOrDefault() is not { } path)
            return;
        var nearest = known.MinBy(k => (EditDistance(WithoutSections(k), WithoutSections(path)), EditDistance(k, path)))!;
        // Suggest only a close match, because changing an unrelated setting could weaken security.
        var name = WithoutSections(path);
        var isSimilar = EditDistance(WithoutSections(nearest), name) <= Math.Clamp(name.Length / 3, 1, 3);
        var suggestion = isSimilar ? $" Did you mean {nearest}?" : "";
        throw new ConfigurationException(
            $"{SecretText.Redact(path)} is not a Firecloud setting.{suggestion} See docs/reference/configuration.md."
        );
    }

    /// <summary>Returns the paths of all scalar and list settings in a section.</summary>
    public static IEnumerable<string> GetPaths(Config config, string section) =>
        GetPaths(SettingTypes.Find(config, section), section);

    /// <summary>Returns the paths of all scalar and list settings nested in a value, each prefixed with the given path.</summary>
    public static IEnumerable<string> GetPaths(HoconValue? value, string path = "") => GetLeaves(value, path).Select(l => l.Path);

    /// <summary>Returns the path and the value of every scalar and list setting in a section.</summary>
    public static IEnumerable<(string Path, HoconValue Value)> GetLeaves(Config config, string section) =>
        GetLeaves(SettingTypes.Find(config, section), section);

    private static IEnumerable<(string Path, HoconValue Value)> GetLeaves(HoconValue? value, string path) =>
        value is null ? []
        : !value.IsObject() ? [(path, value)]
        : value.GetObject().Items.SelectMany(item => GetLeaves(item.Value, $"{path}.{QuoteIfNeeded(item.Key)}".TrimStart('.')));

    private static string WithoutSections(string path) => string.Join('.', path.Split('.').Except(Sections));

    // Quotes a key that contains a dot, a comma or a space, such as a .NET type name.
    private static string QuoteIfNeeded(string key) => key.AsSpan().ContainsAny("., ") ? $"\"{key}\"" : key;

    /// <summary>Computes the Levenshtein edit distance, keeping only two rows of the matrix.</summary>
    public static int EditDistance(string left, string right)
    {
        var previousRow = Enumerable.Range(0, right.Length + 1).ToArray();
        for (var i = 1; i <= left.Length; i++)
        {
            var row = new int[right.Length + 1];
            row[0] = i;
            for (var j = 1; j <= right.Length; j++)
            {
                var substitutionCost = previousRow[j - 1] + (left[i - 1] == right[j - 1] ? 0 : 1);
                row[j] = Math.Min(substitutionCost, Math.Min(previousRow[j], row[j - 1]) + 1);
            }
            previousRow = row;
        }
        return previousRow[^1];
    }
}
