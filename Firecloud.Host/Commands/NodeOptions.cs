using System.Collections;
using System.CommandLine;
using System.Diagnostics.CodeAnalysis;
using Akka.Configuration;
using Firecloud.Host.Settings;

namespace Firecloud.Host.Commands;

/// <summary>
/// Reads the settings of a node from, in order of precedence, the command line, the environment and a configuration file. All
/// other settings default to the values in reference.conf.
/// </summary>
internal static class NodeOptions
{
    private static readonly Option<string?> ConfigFile = new("--config")
    {
        Description = "The HOCON configuration file, for example hocon/node-0.conf.",
        HelpName = "FILE",
    };

    private static readonly Argument<string[]> Original = new("INDEX host:port …")
    {
        Description =
            "An alternative to --config: the zero-based index of this node, followed by the addresses of all members. "
            + "The member with the lowest address (ordered by host name, then by port number) is the master.",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public static void AddTo(Command command)
    {
        command.Options.Add(ConfigFile);
        SecretOptions.AddTo(command, isOfNode: true);
        StorageOptions.AddTo(command);
        command.Arguments.Add(Original);
    }

    /// <summary>
    /// Reads all configuration sources. If a source cannot be read, prints the error to standard error and returns false.
    /// </summary>
    /// <param name="parsed">The parsed command line.</param>
    /// <param name="layers">Receives the configuration sources, highest precedence first.</param>
    public static bool TryRead(ParseResult parsed, [NotNullWhen(true)] out IReadOnlyList<SettingsLayer>? layers)
    {
        try
        {
            layers = Read(parsed, parsed.GetValue(ConfigFile), parsed.GetValue(Original) ?? []);
            return true;
        }
        catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
        {
            Printer.Error(e.Message);
            layers = null;
            return false;
        }
    }

    /// <summary>Reads the settings from the command line, the environment and a file, highest precedence first.</summary>
    /// <exception cref="ConfigurationException">A configuration source cannot be read or is invalid.</exception>
    public static IReadOnlyList<SettingsLayer> Read(ParseResult parsed, string? file, string[] original)
    {
        var variables = OfEnvironment();
        if (file is null == (original.Length == 0) && (file is not null || variables.Count == 0))
        {
            throw new ConfigurationException(
                "Specify the node configuration with either --config FILE or INDEX followed by the addresses of all members, or use environment variables "
                    + "(FIRECLOUD__NODE, FIRECLOUD__MEMBERS). Run 'firecloud --help' for usage."
            );
        }
        List<SettingsLayer> layers =
        [
            .. StorageOptions.Read(parsed),
            .. original.Length > 0 ? [new SettingsLayer("command-line arguments", OriginalForm.Read(original))] : (SettingsLayer[])[],
            .. variables,
            .. file is not null ? [new SettingsLayer(file, ConfigFiles.Read(file))] : (SettingsLayer[])[],
        ];
        return [.. SecretOptions.Read(parsed, SettingsLayer.Join(layers)), .. layers];
    }

    private static IReadOnlyList<SettingsLayer> OfEnvironment() =>
        EnvironmentSettings.Read(
            Environment
                .GetEnvironmentVariables()
                .Cast<DictionaryEntry>()
                .Select(v => KeyValuePair.Create($"{v.Key}", $"{v.Value}"))
        );
}
