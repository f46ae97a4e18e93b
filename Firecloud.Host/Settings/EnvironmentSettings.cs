using System.Text.RegularExpressions;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Settings;

/// <summary>
/// Reads settings from environment variables. For example, <c>FIRECLOUD__STORAGE__BLOCK_CACHE</c> sets
/// <c>firecloud.storage.block-cache</c>, and <c>AKKA__LOGLEVEL</c> sets <c>akka.loglevel</c>.
/// </summary>
internal static partial class EnvironmentSettings
{
    private static readonly string[] Prefixes = ["FIRECLOUD__", "AKKA__"];

    // The variables of the scripts whose names resemble a setting.
    private static readonly string[] OtherVariables = ["FIRECLOUD_VOTES"];

    /// <summary>
    /// Returns one settings layer for each environment variable that starts with <c>FIRECLOUD__</c> or <c>AKKA__</c>.
    /// </summary>
    /// <param name="variables">The names and values of the environment variables.</param>
    /// <exception cref="ConfigurationException">
    /// A variable has an invalid value or does not match a known setting. For an unknown setting, the message suggests the most
    /// similar name.
    /// </exception>
    public static IReadOnlyList<SettingsLayer> Read(IEnumerable<KeyValuePair<string, string>> variables) =>
        [
            .. variables
                .Where(v => Prefixes.Any(b => v.Key.StartsWith(b, StringComparison.Ordinal)))
                .OrderBy(v => v.Key.Length)
                .ThenBy(v => v.Key, StringComparer.Ordinal)
                // Combine NAME__0, NAME__1 and so on into one list, following the .NET configuration convention.
                .GroupBy(v => IndexSuffixPattern().Replace(v.Key, ""))
                .Select(g => Read(g.Key, string.Join(',', g.Select(v => v.Value)), isNumbered: g.Any(v => v.Key != g.Key))),
        ];

    /// <summary>
    /// Rejects a variable that <see cref="Read(IEnumerable{KeyValuePair{string, string}})"/> ignores although it names a setting,
    /// with the wrong case or underscores or without its section. The variable is accepted if the correct one is also set.
    /// </summary>
    /// <exception cref="ConfigurationException">A variable is misspelled.</exception>
    public static void RejectMisspelledNames(IEnumerable<KeyValuePair<string, string>> variables)
    {
        // Kubernetes sets FIRECLOUD_CONTROL_PORT=udp://… for a Service with the name firecloud-control.
        var names = variables
            .Where(v => v.Key.StartsWith("firecloud", StringComparison.OrdinalIgnoreCase) && !ServiceLink().IsMatch(v.Value))
            .Select(v => IndexSuffixPattern().Replace(v.Key, ""))
            .Except(OtherVariables)
            .ToList();
        foreach (var name in names.Where(name => !name.StartsWith("FIRECLOUD__", StringComparison.Ordinal)))
        {
            var expected = UnknownKeys
                .GetPaths(NodeSettings.Reference, "firecloud")
                .Where(path => GetShortPaths(path).Any(each => GetLetters($"firecloud.{each}") == GetLetters(name)))
                .Select(path => path.ToUpperInvariant().Replace(".", "__", StringComparison.Ordinal).Replace('-', '_'))
                .ToList();
            if (expected.Count > 0 && !expected.Intersect(names).Any())
                throw new ConfigurationException(
                    $"The environment variable {name} does not match a setting. Rename it to {string.Join(" or ", expected)}."
                );
        }

        static string GetLetters(string name) => string.Concat(name.Where(char.IsAsciiLetterOrDigit)).ToUpperInvariant();
    }

    // Returns a path without its leading sections. Other programs have variables with one common word, such as FIRECLOUD_PORT.
    private static IEnumerable<string> GetShortPaths(string path)
    {
        var parts = path.Split('.');
        var isWordDistinct = parts is [_, _] or [_, "security" or "storage", _] || parts[^1].Contains('-');
        return Enumerable.Range(1, parts.Length - (isWordDistinct ? 1 : 2)).Select(start => string.Join('.', parts[start..]));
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

    [GeneratedRegex("^(tcp|udp|sctp)://")]
    private static partial Regex ServiceLink();

    [GeneratedRegex("__[0-9]+$")]
    private static partial Regex IndexSuffixPattern();
}
