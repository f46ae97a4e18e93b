using System.Text.RegularExpressions;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Settings;

/// <summary>
/// Reads settings from environment variables. For example, <c>FIRECLOUD__STORAGE__BLOCK_CACHE</c> sets
/// <c>firecloud.storage.block-cache</c>, and <c>AKKA__LOGLEVEL</c> sets <c>akka.loglevel</c>.
/// </summary>
internal static partial class EnvironmentSettings
{
    private static readonly string[] Prefixes = ["FIRECLOUD__", "AKKA__"];

    // The sections in which an ignored variable would leave the node unprotected, or put its data in another place.
    private static readonly string[] CriticalSections = ["security", "storage"];

    /// <summary>
    /// Returns one settings layer for each environment variable that starts with <c>FIRECLOUD__</c> or <c>AKKA__</c>.
    /// </summary>
    /// <param name="variables">The names and values of the environment variables.</param>
    /// <exception cref="ConfigurationException">
    /// A variable has an invalid value or does not match a known setting. For an unknown setting, the message suggests the most
    /// similar name.
    /// </exception>
    public static IReadOnlyList<SettingsLayer> Read(IEnumerable<KeyValuePair<string, string>> variables)
    {
        var all = variables.ToList();
        // Check for misspellings only if a variable names a critical section. The check parses the default settings, which would
        // slow down the startup of every client command.
        if (all.Exists(v => CriticalSections.Any(section => v.Key.Contains(section, StringComparison.OrdinalIgnoreCase))))
            RejectMisspelledNames([.. all.Select(v => IndexSuffixPattern().Replace(v.Key, ""))]);
        return
        [
            .. all.Where(v => Prefixes.Any(b => v.Key.StartsWith(b, StringComparison.Ordinal)))
                .OrderBy(v => v.Key.Length)
                .ThenBy(v => v.Key, StringComparer.Ordinal)
                // Combine NAME__0, NAME__1 and so on into one list, following the .NET configuration convention.
                .GroupBy(v => IndexSuffixPattern().Replace(v.Key, ""))
                .Select(g => Read(g.Key, string.Join(',', g.Select(v => v.Value)), isNumbered: g.Any(v => v.Key != g.Key))),
        ];
    }

    // Rejects a critical variable whose name is misspelled only in its case or underscores, and would otherwise be ignored.
    private static void RejectMisspelledNames(List<string> names)
    {
        var criticalVariables = CriticalSections
            .SelectMany(section => UnknownKeys.GetPaths(NodeSettings.Reference, $"firecloud.{section}"))
            .Select(path => path.ToUpperInvariant().Replace(".", "__", StringComparison.Ordinal).Replace('-', '_'));
        foreach (var expected in criticalVariables.Except(names))
        {
            if (names.Find(name => GetLetters(name) == GetLetters(expected)) is { } misspelled)
                throw new ConfigurationException(
                    $"The environment variable {misspelled} does not match a setting. Rename it to {expected}."
                );
        }

        static string GetLetters(string name) => string.Concat(name.Where(char.IsAsciiLetter)).ToUpperInvariant();
    }

    private static SettingsLayer Read(string name, string value, bool isNumbered)
    {
        var path = name.ToLowerInvariant().Replace("__", ".", StringComparison.Ordinal).Replace('_', '-');
        try
        {
            var config = ConfigurationFactory.ParseString($"{path} = {ToHocon(path, value, isNumbered)}");
            KnownSettings.Check(config);
            return new SettingsLayer(name, config);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // Do not include the message of the HOCON parser, because it contains the value, which may be a secret.
            var reason = e is ConfigurationException ? e.Message : "The value is not valid HOCON.";
            throw new ConfigurationException($"Invalid environment variable {name}: {reason}");
        }
    }

    // Converts the value of a variable to HOCON. A list may be specified in HOCON syntax or as comma-separated items.
    private static string ToHocon(string path, string value, bool isNumbered)
    {
        var isList = KnownSettings.IsList(path);
        var items = value.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
        // Reject an empty value for a list or a TLS setting. An empty variable usually results from a failed shell expansion, and
        // accepting it would silently clear secrets, users or TLS files.
        if (items.Length == 0 && (isList || path.StartsWith("firecloud.security.tls.", StringComparison.Ordinal)))
        {
            throw new ConfigurationException(
                $"{path} is empty. Set a value or unset the variable.{(isList ? " Use [] for an empty list." : "")}"
            );
        }
        if (!isList && !isNumbered)
            return Hocon.Quote(RejectQuotes(path, value.Trim()));
        if (value.TrimStart() is ['[' or '{', ..] && !StartsWithIPv6Address().IsMatch(value))
            return HoconValidator.Check(path, $"{path} = {value}").Text[$"{path} = ".Length..];
        return Hocon.List(items.Select(item => RejectQuotes(path, item)));
    }

    // The quotes are not removed, because a node that has used a quoted data directory would then start without its data.
    private static string RejectQuotes(string path, string value) =>
        TypedText.HasOuterQuote(value)
            ? throw new ConfigurationException(
                $"{path} = {(path.StartsWith(Secrets.Section, StringComparison.Ordinal) ? "***" : value)}: must be written without quotes, which would become part of the value. "
                    + "Unlike a shell, docker run --env-file keeps them."
            )
            : value;

    [GeneratedRegex(@"^\s*\[[0-9A-Fa-f:]+\]:")]
    private static partial Regex StartsWithIPv6Address();

    [GeneratedRegex("__[0-9]+$")]
    private static partial Regex IndexSuffixPattern();
}
