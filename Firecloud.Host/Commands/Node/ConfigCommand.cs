using System.CommandLine;
using System.Text.RegularExpressions;
using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Host.Options;
using Firecloud.Host.Settings;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Node;

/// <summary>
/// Defines the <c>config</c> command, which prints the effective settings of a node and the source of each setting.
/// </summary>
internal static partial class ConfigCommand
{
    private const string Redacted = "***";
    private const string DefaultSource = "default";

    // The settings whose values are secrets and must be redacted. A "file:" reference is not a secret and is printed.
    private static readonly string[] SecretSettings = ["firecloud.security.secrets", "firecloud.security.client-secrets"];

    private static readonly string[] DerivedSettings =
    [
        "akka.remote.firecloud-udp.hostname",
        "akka.remote.firecloud-udp.port",
        "akka.remote.firecloud-udp.members",
        "akka.remote.firecloud-udp.advanced.maximum-frame-size",
    ];

    public static Command Create()
    {
        var command = new Command(
            "config",
            "Print the effective node configuration as HOCON, with the source of each setting. Secrets are redacted. Exits with code 2 if a setting is invalid."
        );
        NodeOptions.AddTo(command);
        command.SetAction(parseResult =>
        {
            if (!NodeOptions.TryRead(parseResult, out var layers))
                return ExitCodes.BadInput;
            foreach (var line in FormatSettings(layers))
                Console.WriteLine(line);
            // The settings are printed first, because their sources help to explain an error.
            return ServeCommand.TryBuildConfig(layers) is null ? ExitCodes.BadInput : ExitCodes.Success;
        });
        return command;
    }

    /// <summary>Formats each effective setting as one line of HOCON, followed by a comment that names its source.</summary>
    /// <param name="layers">The configuration sources, highest precedence first.</param>
    public static IEnumerable<string> FormatSettings(IReadOnlyList<SettingsLayer> layers)
    {
        var pathsBySource = layers
            .Select(l => (l.Source, Paths: GetLeafSettings(l.Values).Select(s => s.Path).ToHashSet()))
            .ToList();
        var effective = SettingsLayer.Merge(layers).WithFallback(NodeSettings.Reference);
        foreach (var (path, value) in GetLeafSettings(effective).OrderBy(s => s.Path, StringComparer.Ordinal))
        {
            var source = pathsBySource.Find(l => l.Paths.Contains(path)).Source ?? DefaultSource;
            // Omit the defaults that the node replaces with values derived from other settings.
            if (source == DefaultSource && DerivedSettings.Contains(path))
                continue;
            yield return $"{$"{path} = {FormatValue(path, value)}", -70} # {source}";
        }
    }

    private static IEnumerable<(string Path, HoconValue Value)> GetLeafSettings(Config config) =>
        UnknownKeys.GetLeaves(config, "firecloud").Concat(UnknownKeys.GetLeaves(config, "akka"));

    private static string FormatValue(string path, HoconValue value)
    {
        if (value.IsObject())
            return Redacted; // The only setting with an object value is a named client secret.
        if (value.IsString())
            return FormatString(path, value.GetString());
        return $"[{string.Join(", ", SettingTypes.GetItems(value).Select(item => FormatValue(path, item)))}]";
    }

    private static string FormatString(string path, string text)
    {
        if (SecretSettings.Contains(path) && (text.Split(':', 2) is not ["file", var file] || SecretFile.IsContent(file)))
            return Redacted;
        if (path.StartsWith("firecloud.security.tls.", StringComparison.Ordinal) && SecretFile.IsContent(text))
            return Redacted;
        if (path == "firecloud.security.users")
            text = UserSettings.Redact(text);
        return UnquotedStringPattern().IsMatch(text) ? text : Hocon.Quote(text);
    }

    [GeneratedRegex("^[A-Za-z0-9][A-Za-z0-9. -]*$")]
    private static partial Regex UnquotedStringPattern();
}
