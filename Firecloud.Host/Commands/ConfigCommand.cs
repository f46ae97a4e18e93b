using System.CommandLine;
using System.Text.RegularExpressions;
using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Host.Settings;
using Firecloud.Transport;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the <c>config</c> command, which prints the effective settings of a node and the source of each setting.
/// </summary>
internal static partial class ConfigCommand
{
    private const string Hidden = "***";
    private const string Default = "default";

    // The settings whose values are secrets and must be redacted. A "file:" reference is not a secret and is printed.
    private static readonly string[] Secret = ["akka.remote.firecloud-udp.secrets", "akka.remote.firecloud-udp.client-secrets"];

    private static readonly string[] Derived =
    [
        "akka.remote.firecloud-udp.hostname",
        "akka.remote.firecloud-udp.port",
        "akka.remote.firecloud-udp.members",
    ];

    public static Command Create()
    {
        var command = new Command(
            "config",
            "Print the effective node configuration as HOCON, with the source of each setting. Secrets are redacted."
        );
        NodeOptions.AddTo(command);
        command.SetAction(parsed =>
        {
            if (!NodeOptions.TryRead(parsed, out var layers))
                return ExitCodes.BadInput;
            foreach (var line in Lines(layers))
                Console.WriteLine(line);
            return ExitCodes.Done;
        });
        return command;
    }

    /// <summary>Formats each effective setting as one line of HOCON, followed by a comment that names its source.</summary>
    /// <param name="layers">The configuration sources, highest precedence first.</param>
    public static IEnumerable<string> Lines(IReadOnlyList<SettingsLayer> layers)
    {
        var given = layers.Select(l => (l.Source, Paths: Leaves(l.Values).Select(s => s.Path).ToHashSet())).ToList();
        var all = SettingsLayer.Join(layers).WithFallback(KnownSettings.Defaults);
        foreach (var (path, value) in Leaves(all).OrderBy(s => s.Path, StringComparer.Ordinal))
        {
            var source = given.Find(l => l.Paths.Contains(path)).Source ?? Default;
            // Omit the defaults of the transport settings that the node derives from firecloud.members, because those defaults
            // are never used.
            if (source == Default && Derived.Contains(path))
                continue;
            yield return $"{$"{path} = {Text(path, value)}", -70} # {source}";
        }
    }

    private static IEnumerable<(string Path, HoconValue Value)> Leaves(Config config) =>
        UnknownKeys.Leaves(config, "firecloud").Concat(UnknownKeys.Leaves(config, "akka"));

    private static string Text(string path, HoconValue value)
    {
        if (value.IsObject())
            return Hidden; // An object here is a named client secret.
        if (value.IsString())
            return Shown(path, value.GetString());
        return $"[{string.Join(", ", SettingTypes.Items(value).Select(item => Text(path, item)))}]";
    }

    private static string Shown(string path, string text)
    {
        if (Secret.Contains(path) && !text.StartsWith("file:", StringComparison.Ordinal))
            return Hidden;
        // A user entry has the form NAME HASH RIGHTS [PREFIX ...]. Redact the password hash.
        if (
            path == "firecloud.resp.users"
            && text.Split(' ', StringSplitOptions.RemoveEmptyEntries) is [var name, _, .. var rights]
        )
            text = $"{name} {Hidden} {string.Join(' ', rights)}";
        return Plain().IsMatch(text) ? text : ClientSystem.Quoted(text);
    }

    [GeneratedRegex("^[A-Za-z0-9][A-Za-z0-9. -]*$")]
    private static partial Regex Plain();
}
