using System.CommandLine;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Host.Settings;
using Firecloud.Transport;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the <c>--secret-file</c> and <c>--allow-insecure</c> options, which nodes and client commands share, and the
/// <c>client-secret</c> and <c>new-secret</c> commands.
/// </summary>
internal static class SecretOptions
{
    private const string Section = "akka.remote.firecloud-udp";
    private const string Variable = "FIRECLOUD_SECRET_FILE";

    private static readonly Option<string?> File = new("--secret-file")
    {
        Description = "The file that contains the secrets, one per line, newest first. Defaults to FIRECLOUD_SECRET_FILE. If neither is set, no secret is used.",
        HelpName = "FILE",
    };

    private static readonly Option<bool> AllowInsecure = new("--allow-insecure")
    {
        Description = "Allow unencrypted, unauthenticated traffic to and from other machines when no secret is configured. Use this option only on a trusted network.",
    };

    /// <param name="command">The command to add the options to.</param>
    /// <param name="isOfNode">
    /// True if the command runs a node. The secret file is then not validated here, because the node's settings may specify other
    /// secrets and are validated together.
    /// </param>
    public static void AddTo(Command command, bool isOfNode = false)
    {
        command.Options.Add(File);
        command.Options.Add(AllowInsecure);
        if (isOfNode)
            return;
        command.Validators.Add(result =>
        {
            try
            {
                if (FileOr(result.GetValue(File)) is { } file)
                    _ = Secrets.ForClients($"file:{file}");
            }
            catch (ConfigurationException e)
            {
                result.AddError(e.Message);
            }
        });
    }

    public static FirecloudClientOptions For(ParseResult parsed, FirecloudClientOptions options) =>
        options with
        {
            Secret = FileOf(parsed) is { } file ? $"file:{file}" : null,
            AllowInsecure = parsed.GetValue(AllowInsecure),
        };

    /// <summary>
    /// Converts the secret options into node settings. The FIRECLOUD_SECRET_FILE variable applies only if no other source
    /// configures a secret.
    /// </summary>
    /// <param name="parsed">The parsed command line.</param>
    /// <param name="settings">The settings from all other configuration sources.</param>
    public static IEnumerable<SettingsLayer> Read(ParseResult parsed, Config settings)
    {
        if (parsed.GetValue(AllowInsecure))
        {
            yield return new SettingsLayer(
                AllowInsecure.Name,
                ConfigurationFactory.ParseString($"{Section}.allow-insecure = on")
            );
        }
        var named = SettingTypes.Strings(settings, $"{Section}.secrets").Count > 0;
        if (!named && parsed.GetValue(File) is null && Environment.GetEnvironmentVariable(Variable) is "")
            throw new ConfigurationException($"{Variable} is empty. Set it to the path of the cluster secret file, or unset it.");
        if ((named ? parsed.GetValue(File) : FileOf(parsed)) is { } file)
        {
            yield return new SettingsLayer(
                parsed.GetValue(File) is null ? Variable : File.Name,
                ConfigurationFactory.ParseString($"{Section}.secrets = [{ClientSystem.Quoted($"file:{file}")}]")
            );
        }
    }

    /// <summary>
    /// Creates the <c>client-secret</c> command, which prints the client secret that is derived from the cluster secret.
    /// </summary>
    public static Command ClientSecret()
    {
        var command = new Command(
            "client-secret",
            "Print the client secret that is derived from the cluster secret. Nodes accept this secret only if derived-client-secret = on."
        );
        command.Options.Add(File);
        command.SetAction(parsed =>
        {
            try
            {
                var file = FileOf(parsed) ?? throw new ConfigurationException("Specify the cluster secret file with --secret-file FILE.");
                Console.WriteLine(Secrets.ForClients($"file:{file}"));
                return ExitCodes.Done;
            }
            catch (ConfigurationException e)
            {
                Printer.Error(e.Message);
                return ExitCodes.BadInput;
            }
        });
        return command;
    }

    /// <summary>Creates the <c>new-secret</c> command, which prints a new random secret.</summary>
    public static Command NewSecret()
    {
        var command = new Command(
            "new-secret",
            "Generate a random 32-byte secret for a cluster or a client. To save it to a private file, run: (umask 077; firecloud new-secret > FILE)"
        );
        command.SetAction(_ =>
        {
            Console.WriteLine(Secrets.New());
            return ExitCodes.Done;
        });
        return command;
    }

    private static string? FileOf(ParseResult parsed) => FileOr(parsed.GetValue(File));

    private static string? FileOr(string? named) =>
        named ?? (Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } file ? file : null);
}
