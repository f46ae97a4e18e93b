using System.CommandLine;
using System.Text.RegularExpressions;
using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Host.Settings;
using Firecloud.Transport;

namespace Firecloud.Host.Commands;

/// <summary>config: with which settings a node would run, and where each comes from.</summary>
internal static partial class ConfigCommand
{
    private const string Hidden = "***";
    private const string Default = "default";

    // Texts and lists of them; a file's name is none of them.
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
            "Print every setting that a node started like this would have, as HOCON, and where it comes from. Secrets are hidden."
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

    /// <summary>One line for each setting.</summary>
    /// <param name="layers">The strongest first.</param>
    public static IEnumerable<string> Lines(IReadOnlyList<SettingsLayer> layers)
    {
        var given = layers.Select(l => (l.Source, Paths: Leaves(l.Values).Select(s => s.Path).ToHashSet())).ToList();
        var all = SettingsLayer.Join(layers).WithFallback(KnownSettings.Defaults);
        foreach (var (path, value) in Leaves(all).OrderBy(s => s.Path, StringComparer.Ordinal))
        {
            var source = given.Find(l => l.Paths.Contains(path)).Source ?? Default;
            // What the node takes from firecloud.members.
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
            return Hidden; // a client's secret with its name
        if (value.IsString())
            return Shown(path, value.GetString());
        return $"[{string.Join(", ", SettingTypes.Items(value).Select(item => Text(path, item)))}]";
    }

    private static string Shown(string path, string text)
    {
        if (Secret.Contains(path) && !text.StartsWith("file:", StringComparison.Ordinal))
            return Hidden;
        // NAME HASH RIGHTS [PREFIX …]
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
