using System.CommandLine;
using System.CommandLine.Parsing;
using System.Runtime.CompilerServices;
using Akka.Configuration;
using Firecloud.Common.Settings;
using Firecloud.Host.Jobs;
using Firecloud.Host.Settings;

namespace Firecloud.Host.Options;

/// <summary>The nodes and secrets that a client command uses unless its options specify others.</summary>
/// <param name="Nodes">The addresses of the nodes to contact first.</param>
/// <param name="Secrets">The cluster secrets from a node's configuration, newest first.</param>
internal sealed record ConnectionDefaults(string[] Nodes, string[] Secrets)
{
    private const string InstalledFile = "/etc/firecloud/firecloud.conf";

    public static readonly Option<string?> ConfigOption = new("--config")
    {
        Description =
            $"Take the nodes and the secret from a node's configuration file. Defaults to {InstalledFile} if it exists.",
        HelpName = "FILE",
    };

    // Caches the defaults per command, so that the configuration file is read only once and the command runs with the same values
    // that the parser validated.
    private static readonly ConditionalWeakTable<CommandResult, ConnectionDefaults> Cache = [];

    /// <summary>Gets the node addresses of the local development cluster.</summary>
    public static string[] LocalNodes => field ??= new LocalCluster().Members;

    /// <summary>Gets a value indicating whether the configuration allows unencrypted traffic between machines.</summary>
    public bool AllowsInsecure { get; init; }

    /// <summary>Gets a value indicating whether the nodes come from a configuration, which may list former members.</summary>
    public bool UsesConfiguredNodes { get; init; }

    /// <summary>
    /// Gets a value indicating whether the configuration accepts the client secret that is derived from the cluster secret.
    /// </summary>
    public bool AcceptsDerivedSecret { get; init; }

    /// <summary>Gets the reason why the configuration cannot be used, or null.</summary>
    public string? Error { get; init; }

    /// <summary>Returns the defaults for a parsed command.</summary>
    public static ConnectionDefaults For(CommandResult command) => Cache.GetValue(command, Read);

    /// <summary>
    /// Reads the defaults from the node configuration that is installed on this machine, if any. That configuration is ignored if
    /// the user specified only nodes that it does not list.
    /// </summary>
    /// <param name="file">The path at which a node's configuration is installed.</param>
    /// <param name="nodes">The nodes that the user has specified, or null.</param>
    public static ConnectionDefaults ReadInstalled(string file, string[]? nodes)
    {
        var installed = ReadSettings(MayExist(file) ? file : null);
        if (nodes is null)
            return installed.Nodes.Length > 0
                ? installed with
                {
                    UsesConfiguredNodes = true,
                }
                : installed with
                {
                    Nodes = LocalNodes,
                };
        return nodes.Intersect(installed.Nodes, StringComparer.OrdinalIgnoreCase).Any()
            ? installed with
            {
                Nodes = nodes,
            }
            : new(nodes, []);
    }

    private static ConnectionDefaults Read(CommandResult command)
    {
        var nodes = GetTokens(command, "--node");
        if (GetTokens(command, ConfigOption.Name) is not [var file, ..])
            return ReadInstalled(InstalledFile, nodes ?? GetNodesFromEnvironment());
        // The doctor command defines a different --config option, which runs only local checks and needs no connection settings.
        if (!command.Command.Options.Contains(ConfigOption))
            return new(LocalNodes, []);
        var defaults = ReadSettings(file) with { UsesConfiguredNodes = nodes is null };
        var error = nodes is null
            ? $"{file} sets neither firecloud.members nor firecloud.join.seeds. Add --node host:port."
            : null;
        return defaults.Nodes.Length > 0 ? defaults : defaults with { Nodes = LocalNodes, Error = defaults.Error ?? error };
    }

    // Environment variables override the file, as they do for a node. In a container, they are the only source.
    private static ConnectionDefaults ReadSettings(string? file)
    {
        try
        {
            var config = SettingsLayer.Merge(NodeOptions.ReadEnvironment());
            if (file is not null)
            {
                // This call throws if access to the directory is denied. ConfigFiles would report the file as missing.
                _ = File.GetAttributes(file);
                config = config.WithFallback(ConfigFiles.Read(file));
            }
            if (config.IsEmpty)
                return new([], []);
            return new(
                [
                    .. SettingTypes.GetStrings(config, "firecloud.members"),
                    .. SettingTypes.GetStrings(config, "firecloud.join.seeds"),
                ],
                [.. Transport.Settings.Secrets.GetEntries(config)]
            )
            {
                AllowsInsecure = Transport.Settings.Secrets.AllowsInsecure(config),
                AcceptsDerivedSecret = Transport.Settings.Secrets.AcceptsDerived(config),
            };
        }
        catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
        {
            var remedy = e is UnauthorizedAccessException ? "Run the command as root" : "Correct the configuration";
            return new([], [])
            {
                Error = $"Cannot read the node's configuration: {e.Message} {remedy}, or use --node and --secret-file instead.",
            };
        }
    }

    // Unlike File.Exists, this method returns true if access to the directory is denied.
    private static bool MayExist(string file)
    {
        try
        {
            return (int)new FileInfo(file).Attributes != -1;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return true;
        }
    }

    // Returns an option's raw tokens. Reading the parsed value would recurse, because the default value of --node is computed
    // with this method.
    private static string[]? GetTokens(CommandResult command, string name) =>
        command.Children.OfType<OptionResult>().FirstOrDefault(o => o.Option.Name == name && o.Tokens.Count > 0) is { } option
            ? [.. option.Tokens.Select(token => token.Value)]
            : null;

    private static string[]? GetNodesFromEnvironment() =>
        (
            Environment.GetEnvironmentVariable($"{Launcher.ScriptPrefix}NODES")
            ?? Environment.GetEnvironmentVariable("FIRECLOUD_NODES")
        )?.Split([' ', ','], StringSplitOptions.RemoveEmptyEntries);
}
