using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Transport.Settings;

namespace Firecloud.Actors.Settings;

/// <summary>Detects unknown settings, so that a misspelled name does not silently leave the default in effect.</summary>
internal static class UnknownKeys
{
    /// <summary>
    /// Throws if a section of the user's configuration contains a setting that the reference configuration does not define.
    /// </summary>
    /// <param name="user">The user's configuration, without defaults.</param>
    /// <param name="reference">The reference configuration, which defines all known settings.</param>
    /// <param name="section">The path of the section to check, for example <c>firecloud</c>.</param>
    /// <param name="openSections">The paths of subsections in which any name is allowed.</param>
    /// <exception cref="ConfigurationException">
    /// A setting is unknown. The message suggests the most similar known setting.
    /// </exception>
    public static void ThrowIfUnknown(Config user, Config reference, string section, params string[] openSections)
    {
        var known = GetPaths(reference, section).ToHashSet();
        foreach (var path in GetPaths(user, section))
        {
            if (known.Contains(path) || openSections.Any(o => path.StartsWith($"{o}.", StringComparison.Ordinal)))
                continue;
            // A security setting is easily placed in the section of a listener, or in no section.
            var inSecurity = $"{section}.security{path[section.Length..].Replace(".resp.", ".", StringComparison.Ordinal)}";
            var nearest = known.Contains(inSecurity) ? inSecurity : known.MinBy(k => EditDistance(k, path));
            throw new ConfigurationException(
                $"{Secrets.Redact(path)} is not a Firecloud setting. Did you mean {nearest}? All settings are listed in reference.conf and udp-transport.conf."
            );
        }
    }

    /// <summary>Returns the paths of all scalar and list settings in a section.</summary>
    public static IEnumerable<string> GetPaths(Config config, string section) => GetLeaves(config, section).Select(l => l.Path);

    /// <summary>Returns the path and the value of every scalar and list setting in a section.</summary>
    public static IEnumerable<(string Path, HoconValue Value)> GetLeaves(Config config, string section) =>
        config.HasPath(section) && config.GetConfig(section) is { IsEmpty: false } sectionConfig
            ? Walk(sectionConfig.Root, section)
            : [];

    private static IEnumerable<(string Path, HoconValue Value)> Walk(HoconValue value, string path) =>
        value.IsObject()
            ? value.GetObject().Items.SelectMany(item => Walk(item.Value, $"{path}.{QuoteIfNeeded(item.Key)}"))
            : [(path, value)];

    // Quotes a key that contains a dot, a comma or a space, such as a .NET type name.
    private static string QuoteIfNeeded(string key) => key.AsSpan().ContainsAny("., ") ? $"\"{key}\"" : key;

    // Computes the Levenshtein edit distance, keeping only two rows of the matrix.
    private static int EditDistance(string left, string right)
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
