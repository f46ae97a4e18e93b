using System.Collections;
using System.CommandLine;
using System.Diagnostics.CodeAnalysis;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Host.Logs;
using Firecloud.Host.Settings;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Options;

/// <summary>
/// Reads the settings of a node. The command line takes precedence over the environment, and the environment over the
/// configuration file. Defaults come from reference.conf.
/// </summary>
internal static class NodeOptions
{
    private static readonly Option<string?> ConfigFile = new("--config")
    {
        Description = "The HOCON configuration file, for example hocon/node-0.conf.",
        HelpName = "FILE",
    };

    private static readonly Option<bool> Development = new("--dev")
    {
        Description = "Use the defaults of 'firecloud dev', which save CPU time but detect failures later.",
    };

    private static readonly Argument<string[]> LegacyArgumentList = new("INDEX host:port …")
    {
        Description =
            "An alternative to --config: the zero-based index of this node, followed by the addresses of all members. "
            + "The member with the lowest address (ordered by host name, then by port number) is the master.",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public static void AddTo(Command command)
    {
        command.Options.Add(ConfigFile);
        command.Options.Add(Development);
        SecretOptions.AddTo(command, isNodeCommand: true);
        StorageOptions.AddTo(command);
        JoinOptions.AddTo(command);
        command.Arguments.Add(LegacyArgumentList);
    }

    /// <summary>
    /// Reads all configuration sources. If a source cannot be read, prints the error to standard error and returns false.
    /// </summary>
    /// <param name="parseResult">The parsed command line.</param>
    /// <param name="layers">Receives the configuration sources, highest precedence first.</param>
    public static bool TryRead(ParseResult parseResult, [NotNullWhen(true)] out IReadOnlyList<SettingsLayer>? layers)
    {
        try
        {
            layers = Read(parseResult, parseResult.GetValue(ConfigFile), parseResult.GetValue(LegacyArgumentList) ?? []);
            layers = PrivateSecret.AddIfNeeded(layers);
            if (layers.Contains(PrivateSecret.Layer))
                Console.Error.WriteLine(PrivateSecret.Notice);
            return true;
        }
        catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
        {
            Printer.PrintError(e.Message);
            layers = null;
            return false;
        }
    }

    /// <summary>Returns a function that reads the settings again, or null if they do not come from a regular file.</summary>
    public static ConfigSource? GetReloadSource(ParseResult parseResult) =>
        parseResult.GetValue(ConfigFile) is { } file
        && (File.ResolveLinkTarget(Path.GetFullPath(file), returnFinalTarget: true) ?? new FileInfo(file))
            is FileInfo { Exists: true, Length: > 0 }
            ? opened => Reload(parseResult, file, opened)
            : null;

    /// <summary>Reads the settings from the command line, the environment and a file, highest precedence first.</summary>
    /// <exception cref="ConfigurationException">A configuration source cannot be read or is invalid.</exception>
    public static IReadOnlyList<SettingsLayer> Read(
        ParseResult parseResult,
        string? file,
        string[] legacyArguments,
        ISet<string>? opened = null
    )
    {
        EnvironmentSettings.RejectMisspelledNames(GetVariables());
        var variables = ReadEnvironment();
        if (
            file is null == (legacyArguments.Length == 0)
            && (file is not null || (variables.Count == 0 && !JoinOptions.IsSpare(parseResult)))
        )
        {
            throw new ConfigurationException(
                "Specify the node configuration with either --config FILE or INDEX followed by the addresses of all members, or use environment variables "
                    + "(FIRECLOUD__NODE, FIRECLOUD__MEMBERS). Run 'firecloud serve --help' for usage, or 'firecloud dev' for a local cluster."
            );
        }
        List<SettingsLayer> layers =
        [
            .. StorageOptions.Read(parseResult),
            .. JoinOptions.Read(parseResult),
            .. legacyArguments.Length > 0
                ? [new SettingsLayer("command-line arguments", LegacyArguments.Read(legacyArguments))]
                : (SettingsLayer[])[],
            .. variables,
            .. file is not null ? [ConfigFiles.ReadLayer(file, opened)] : (SettingsLayer[])[],
        ];
        if (parseResult.GetValue(Development))
            layers.Add(DevelopmentSettings.Layer);
        return [.. SecretOptions.Read(parseResult, SettingsLayer.Merge(layers)), .. layers];
    }

    /// <summary>Reads the settings from the environment variables of this process.</summary>
    public static IReadOnlyList<SettingsLayer> ReadEnvironment() => EnvironmentSettings.Read(GetVariables());

    private static IEnumerable<KeyValuePair<string, string>> GetVariables() =>
        Environment.GetEnvironmentVariables().Cast<DictionaryEntry>().Select(v => KeyValuePair.Create($"{v.Key}", $"{v.Value}"));

    private static Config Reload(ParseResult parseResult, string file, ISet<string> opened)
    {
        var layers = PrivateSecret.AddIfNeeded(Read(parseResult, file, [], opened));
        SettingsLayer.Validate(layers, config => NodeSettings.From(config));
        return NodeLog.AddTo(SettingsLayer.Merge(layers));
    }
}
