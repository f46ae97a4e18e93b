using System.Collections;
using System.CommandLine;
using System.Diagnostics.CodeAnalysis;
using Akka.Configuration;
using Firecloud.Host.Settings;

namespace Firecloud.Host.Commands;

/// <summary>
/// Where a node's settings come from, the strongest first: the command line, the environment, a file. What none of them says is
/// as in reference.conf.
/// </summary>
internal static class NodeOptions
{
    private static readonly Option<string?> ConfigFile = new("--config")
    {
        Description = "A HOCON file, for example hocon/node-0.conf.",
        HelpName = "FILE",
    };

    private static readonly Argument<string[]> Original = new("INDEX host:port …")
    {
        Description =
            "The original's form: which of the addresses is this node's, from 0, and all addresses. "
            + "The lowest address (host as text, then port as a number) is the master.",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public static void AddTo(Command command)
    {
        command.Options.Add(ConfigFile);
        SecretOptions.AddTo(command, isOfNode: true);
        StorageOptions.AddTo(command);
        command.Arguments.Add(Original);
    }

    /// <summary>Reads all places; where one can't be read, says so on the error stream and returns false.</summary>
    /// <param name="parsed">The command line.</param>
    /// <param name="layers">The strongest first.</param>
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
    /// <exception cref="ConfigurationException">A source cannot be read.</exception>
    public static IReadOnlyList<SettingsLayer> Read(ParseResult parsed, string? file, string[] original)
    {
        var variables = OfEnvironment();
        if (file is null == (original.Length == 0) && (file is not null || variables.Count == 0))
        {
            throw new ConfigurationException(
                "Say how to run: --config FILE, or INDEX and the addresses of all members, or settings in the environment "
                    + "(FIRECLOUD__NODE, FIRECLOUD__MEMBERS). See --help."
            );
        }
        List<SettingsLayer> layers =
        [
            .. StorageOptions.Read(parsed),
            .. original.Length > 0 ? [new SettingsLayer("the arguments", OriginalForm.Read(original))] : (SettingsLayer[])[],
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
