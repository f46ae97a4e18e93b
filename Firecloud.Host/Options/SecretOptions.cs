using System.CommandLine;
using System.CommandLine.Parsing;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Common.Settings;
using Firecloud.Host.Settings;
using Firecloud.Host.Shell;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Options;

/// <summary>
/// Defines the <c>--secret-file</c> and <c>--allow-insecure</c> options, which nodes and client commands share, and the
/// <c>client-secret</c> and <c>new-secret</c> commands.
/// </summary>
internal static class SecretOptions
{
    private const string SecretFileVariable = "FIRECLOUD_SECRET_FILE";

    private static readonly Option<string?> SecretFileOption = new("--secret-file")
    {
        Description =
            "The file that contains the secrets, one per line, newest first. Defaults to FIRECLOUD_SECRET_FILE, or to the secrets in the node's configuration.",
        HelpName = "FILE",
    };

    private static readonly Option<bool> AllowInsecure = new("--allow-insecure")
    {
        Description =
            "Allow unencrypted, unauthenticated traffic to and from other machines when no secret is configured. Use this option only on a trusted network.",
    };

    /// <param name="command">The command to add the options to.</param>
    /// <param name="isNodeCommand">
    /// True if the command runs a node. In that case the secret file is validated at node startup instead of during parsing.
    /// </param>
    public static void AddTo(Command command, bool isNodeCommand = false)
    {
        command.Options.Add(SecretFileOption);
        command.Options.Add(AllowInsecure);
        if (isNodeCommand)
            return;
        command.Options.Add(ConnectionDefaults.ConfigOption);
        command.Validators.Add(result =>
        {
            if (ConnectionDefaults.For(result).Error is { } error)
            {
                result.AddError(error);
                return;
            }
            try
            {
                foreach (var secret in GetClientSecrets(result))
                    _ = Secrets.DeriveClientSecret(secret);
            }
            catch (ConfigurationException e)
            {
                result.AddError(e.Message);
            }
        });
    }

    public static FirecloudClientOptions ApplyTo(ParseResult parseResult, FirecloudClientOptions options)
    {
        var secrets = GetClientSecrets(parseResult.CommandResult);
        return options with
        {
            Secret = secrets.FirstOrDefault(),
            OlderSecrets = [.. secrets.Skip(1)],
            AllowInsecure =
                parseResult.GetValue(AllowInsecure) || ConnectionDefaults.For(parseResult.CommandResult).AllowsInsecure,
        };
    }

    /// <summary>
    /// Converts the secret options into node settings. The FIRECLOUD_SECRET_FILE variable applies only if no other source
    /// configures a secret.
    /// </summary>
    /// <param name="parseResult">The parsed command line.</param>
    /// <param name="settings">The settings from all other configuration sources.</param>
    public static IEnumerable<SettingsLayer> Read(ParseResult parseResult, Config settings)
    {
        if (parseResult.GetValue(AllowInsecure))
            yield return SettingsLayer.Parse(AllowInsecure.Name, "security.allow-insecure = on");
        var hasConfiguredSecret = Secrets.GetEntries(settings).Count > 0;
        if (
            !hasConfiguredSecret
            && parseResult.GetValue(SecretFileOption) is null
            && Environment.GetEnvironmentVariable(SecretFileVariable) is ""
        )
            throw new ConfigurationException(
                $"{SecretFileVariable} is empty. Set it to the path of the cluster secret file, or unset it."
            );
        if ((hasConfiguredSecret ? parseResult.GetValue(SecretFileOption) : GetSecretFile(parseResult)) is { } file)
        {
            yield return SettingsLayer.Parse(
                parseResult.GetValue(SecretFileOption) is null ? SecretFileVariable : SecretFileOption.Name,
                $"security.secrets = [{Hocon.Quote($"file:{file}")}]"
            );
        }
    }

    /// <summary>
    /// Creates the <c>client-secret</c> command, which prints the client secret that is derived from the cluster secret.
    /// </summary>
    public static Command CreateClientSecretCommand()
    {
        var command = new Command(
            "client-secret",
            "Print the client secret that is derived from the cluster secret. Nodes accept this secret only if derived-client-secret = on."
        );
        command.Options.Add(SecretFileOption);
        command.Options.Add(ConnectionDefaults.ConfigOption);
        command.SetAction(parseResult =>
        {
            try
            {
                var secret = GetClientSecrets(parseResult.CommandResult).FirstOrDefault()
                    ?? throw new ConfigurationException(
                        ConnectionDefaults.For(parseResult.CommandResult).Error
                            ?? "Specify the cluster secret file with --secret-file FILE."
                    );
                var defaults = ConnectionDefaults.For(parseResult.CommandResult);
                var usesConfiguration =
                    parseResult.GetValue(ConnectionDefaults.ConfigOption) is not null || GetSecretFile(parseResult) is null;
                if (usesConfiguration && !defaults.AcceptsDerivedSecret)
                    throw new ConfigurationException(
                        "The nodes would ignore the secret, because firecloud.security.derived-client-secret is off. Turn it on, "
                            + "or add the output of firecloud new-secret to client-secrets."
                    );
                Console.WriteLine(Secrets.DeriveClientSecret(secret));
                return ExitCodes.Success;
            }
            catch (ConfigurationException e)
            {
                Printer.PrintError(e.Message);
                return ExitCodes.BadInput;
            }
        });
        return command;
    }

    /// <summary>Creates the <c>new-secret</c> command, which prints a new random secret.</summary>
    public static Command CreateNewSecretCommand()
    {
        var command = new Command(
            "new-secret",
            "Generate a random 32-byte secret for a cluster or a client. To save it to a private file, run: (umask 077; firecloud new-secret > FILE)"
        );
        command.SetAction(_ =>
        {
            Console.WriteLine(Secrets.Generate());
            return ExitCodes.Success;
        });
        return command;
    }

    // The precedence is --secret-file, --config, FIRECLOUD_SECRET_FILE, and then the installed configuration.
    private static string[] GetClientSecrets(CommandResult command)
    {
        var file = command.GetValue(SecretFileOption);
        var defaults = ConnectionDefaults.For(command);
        if (command.GetValue(ConnectionDefaults.ConfigOption) is null || defaults is { Secrets: [], Error: null })
            file = GetFileOrDefault(file);
        return file is null ? defaults.Secrets : [$"file:{file}"];
    }

    private static string? GetSecretFile(ParseResult parseResult) => GetFileOrDefault(parseResult.GetValue(SecretFileOption));

    private static string? GetFileOrDefault(string? specifiedFile) =>
        specifiedFile ?? (Environment.GetEnvironmentVariable(SecretFileVariable) is { Length: > 0 } file ? file : null);
}
