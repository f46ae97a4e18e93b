using System.CommandLine;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Host.Settings;
using Firecloud.Transport;

namespace Firecloud.Host.Commands;

/// <summary>
/// --secret-file and --allow-insecure, of the node and of every client command; and the commands client-secret and new-secret.
/// </summary>
internal static class SecretOptions
{
    private const string Section = "akka.remote.firecloud-udp";
    private const string Variable = "FIRECLOUD_SECRET_FILE";

    private static readonly Option<string?> File = new("--secret-file")
    {
        Description = "A file with the secret, one per line, newest first. Default: FIRECLOUD_SECRET_FILE, else none.",
        HelpName = "FILE",
    };

    private static readonly Option<bool> AllowInsecure = new("--allow-insecure")
    {
        Description = "Go on without a secret though other machines are involved: only in a network that keeps strangers away.",
    };

    /// <param name="command">Gets the options.</param>
    /// <param name="isOfNode">A node's settings may name others, and are checked as a whole.</param>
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

    /// <summary>What the options say of a node. The environment only counts where the settings name no secret.</summary>
    /// <param name="parsed">The command line.</param>
    /// <param name="settings">What is set elsewhere.</param>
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
            throw new ConfigurationException($"{Variable} is empty. Set it to the path of the members' secret, or unset it.");
        if ((named ? parsed.GetValue(File) : FileOf(parsed)) is { } file)
        {
            yield return new SettingsLayer(
                parsed.GetValue(File) is null ? Variable : File.Name,
                ConfigurationFactory.ParseString($"{Section}.secrets = [{ClientSystem.Quoted($"file:{file}")}]")
            );
        }
    }

    /// <summary>client-secret: prints what to give to clients.</summary>
    public static Command ClientSecret()
    {
        var command = new Command(
            "client-secret",
            "Print the client secret that is derived from the members' secret. Nodes accept it only with derived-client-secret = on."
        );
        command.Options.Add(File);
        command.SetAction(parsed =>
        {
            try
            {
                var file = FileOf(parsed) ?? throw new ConfigurationException("Name the members' secret: --secret-file FILE.");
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

    /// <summary>new-secret: prints a random one.</summary>
    public static Command NewSecret()
    {
        var command = new Command(
            "new-secret",
            "Print a new secret of 32 random bytes, for the members or for a client: (umask 077; firecloud new-secret > FILE)."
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
