using System.CommandLine;
using Akka.Configuration;
using Firecloud.Common.Files;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Node;

/// <summary>Defines the <c>new-certificate</c> command, which issues or renews the TLS certificates of machines.</summary>
internal static class NewCertificateCommand
{
    private static readonly Argument<string> DirectoryArgument = new("DIR")
    {
        Description = "The directory that init has written, with the files ca.crt and ca.key.",
    };

    private static readonly MachineListArgument MachinesArgument = new()
    {
        Description = "The address of each machine, as for init.",
    };

    /// <summary>Gets the option that adds names to the certificates.</summary>
    public static Option<string[]> NamesOption { get; } =
        new("--tls-name")
        {
            Description =
                "A further host name, wildcard name or IP address for the certificate of every machine, such as that of a load balancer. The option can be repeated.",
            HelpName = "HOST",
        };

    public static Command Create()
    {
        var command = new Command(
            "new-certificate",
            "Issue or renew the TLS certificates of machines with the authority that init has created. This replaces tls.crt and tls.key in each machine's directory."
        );
        command.Arguments.Add(DirectoryArgument);
        command.Arguments.Add(MachinesArgument);
        command.Options.Add(NamesOption);
        command.SetAction(parseResult =>
        {
            List<string> directories;
            try
            {
                directories = Issue(parseResult);
            }
            catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
            {
                Printer.PrintError(e.Message);
                return ExitCodes.BadInput;
            }
            directories.ForEach(Console.WriteLine);
            return ExitCodes.Success;
        });
        return command;
    }

    /// <summary>Returns the validated values of <see cref="NamesOption"/>.</summary>
    /// <exception cref="ConfigurationException">A value is not a host name or an IP address.</exception>
    public static List<string> GetNames(ParseResult parseResult) =>
        [.. (parseResult.GetValue(NamesOption) ?? []).Select(ParseName)];

    private static string ParseName(string name) =>
        name is ['*', '.', .. var domain] && Uri.CheckHostName(domain) == UriHostNameType.Dns
            ? name
            : MachineAddresses.Parse([name])[0].Host;

    private static List<string> Issue(ParseResult parseResult)
    {
        var root = parseResult.GetValue(DirectoryArgument)!;
        var machines = parseResult.GetValue(MachinesArgument)!;
        var members = MachineAddresses.Parse(machines);
        var names = GetNames(parseResult);
        var directories = MachineAddresses.GetDirectoryNames(machines).ConvertAll(name => Path.Combine(root, name));
        using var authority = CertificateAuthority.Load(root);
        foreach (var (member, directory) in members.Zip(directories))
        {
            Directory.CreateDirectory(directory);
            authority.Issue(directory, [member.Host, .. names]);
            DurableFiles.SyncDirectoryAndAncestors(directory);
        }
        return directories;
    }
}
