using System.CommandLine;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Files;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Commands.Node;

/// <summary>
/// Defines the <c>init</c> command, which generates the configuration file and the secret for each machine of a new cluster.
/// </summary>
internal static class InitCommand
{
    private const int FirstControlPort = 8908;
    private const int FirstHttpPort = 9808;

    private static readonly Argument<string> OutputDirectoryArgument = new("DIR")
    {
        Description = "The output directory. It must be empty or not exist.",
    };

    private static readonly Argument<string[]> MachinesArgument = new("MACHINE …")
    {
        Description =
            $"The address (host or host:port) of each machine, as reachable from the other machines. The default port is {MachineAddresses.DefaultPort}. The first machine is the master, which breaks ties if the number of machines is even.",
        Arity = ArgumentArity.OneOrMore,
    };

    private static readonly Option<string?> DataDirectoryOption = new("--data")
    {
        Description =
            "The data directory on each machine. The default is /var/lib/firecloud/node-{node}, or a directory next to the configuration for loopback addresses.",
        HelpName = "DIR",
    };

    private static readonly Option<string?> SecretFileOption = new("--secret-file")
    {
        Description = "The file that contains the cluster secret shared by all members. By default, a new secret is generated.",
        HelpName = "FILE",
    };

    private static readonly Option<string?> ZonesOption = new("--zones")
    {
        Description = "The comma-separated failure zones of the machines, in the same order. The master needs a zone of its own.",
        HelpName = "LIST",
    };

    public static Command Create()
    {
        var command = new Command(
            "init",
            "Generate the configuration for a new cluster. For each machine, this creates a directory with the files firecloud.conf, secret and admin-password. Copy the files to /etc/firecloud on that machine."
        );
        command.Arguments.Add(OutputDirectoryArgument);
        command.Arguments.Add(MachinesArgument);
        command.Options.Add(ZonesOption);
        command.Options.Add(DataDirectoryOption);
        command.Options.Add(SecretFileOption);
        command.SetAction(parseResult =>
        {
            List<string> directories = [];
            try
            {
                var outputDirectory = parseResult.GetValue(OutputDirectoryArgument)!;
                var machines = parseResult.GetValue(MachinesArgument)!;
                var members = MachineAddresses.Parse(machines);
                var secret = LoadOrGenerateSecret(parseResult.GetValue(SecretFileOption));
                var zones = ParseZones(parseResult.GetValue(ZonesOption), members.Count);
                var data = parseResult.GetValue(DataDirectoryOption);
                WriteFiles(outputDirectory, machines, members, zones, data, secret, directories);
                if (Zones.FindCriticalZone([.. zones.Zip(GetVotes(members.Count))]) is { } critical)
                    Printer.PrintError($"Warning: no quorum remains if zone '{critical}' fails. {Zones.Remedy}");
            }
            catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
            {
                Printer.PrintError(e.Message);
                return TryDelete(directories) ? ExitCodes.BadInput : ExitCodes.Unknown;
            }
            // Print the directory names only after all files have been written. A failure to print causes exit code 6, which
            // promises that the command completed and that only its output was lost.
            directories.ForEach(Console.WriteLine);
            return ExitCodes.Success;
        });
        return command;
    }

    private static string?[] ParseZones(string? list, int machines)
    {
        if (list is null)
            return new string?[machines];
        var zones = list.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
        if (zones.Length != machines)
            throw new ConfigurationException(
                $"--zones {list} does not match the machines. List {machines}, one for each machine."
            );
        if (Array.Find(zones, zone => !Zones.IsValidName(zone)) is { } invalid)
            throw new ConfigurationException($"'{invalid}' is not a valid name of a zone. {Zones.NameRule}");
        return zones;
    }

    // If the number of members is even, the first member gets a second vote to break ties.
    private static IEnumerable<int> GetVotes(int members) =>
        Enumerable.Range(0, members).Select(i => i == 0 && members % 2 == 0 ? 2 : 1);

    private static bool TryDelete(List<string> directories)
    {
        try
        {
            foreach (var directory in directories.Where(Directory.Exists))
                Directory.Delete(directory, recursive: true);
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            Printer.PrintError($"Failed to delete the partially written configuration directories: {e.Message}");
            return false;
        }
    }

    private static string LoadOrGenerateSecret(string? file)
    {
        if (file is null)
            return Secrets.Generate() + "\n";
        // This call validates the secret and throws if the secret is too weak.
        _ = Secrets.DeriveClientSecret($"file:{file}");
        return File.ReadAllText(file);
    }

    private static string GetDataDirectory(string path, bool isShared)
    {
        if (string.IsNullOrWhiteSpace(path))
            throw new ConfigurationException("--data must not be blank. Specify a directory.");
        var isUnique = path.Contains("{node}", StringComparison.Ordinal) || path.Contains("{address}", StringComparison.Ordinal);
        return isShared && !isUnique ? Path.Combine(path, "node-{node}") : path;
    }

    // The nodes of one machine take consecutive ports, except for those that are their data ports.
    private static int GetControlPort(Member member, List<Member> colocated) =>
        Enumerable
            .Range(FirstControlPort, 2 * colocated.Count)
            .Except(colocated.Select(other => (int)other.Port))
            .ElementAt(colocated.IndexOf(member));

    private static void WriteFiles(
        string outputDirectory,
        string[] machines,
        List<Member> members,
        string?[] zones,
        string? dataDirectory,
        string secret,
        List<string> directories
    )
    {
        if (Directory.Exists(outputDirectory) && Directory.EnumerateFileSystemEntries(outputDirectory).Any())
            throw new ConfigurationException(
                $"The directory {outputDirectory} is not empty. Specify a different directory or delete its contents."
            );
        var areHostsUnique = members.Select(m => m.Host).Distinct().Count() == members.Count;
        var (password, hash) = PasswordHash.Generate();
        for (var i = 0; i < members.Count; i++)
        {
            // Name the directory after the host exactly as the user typed it, so that scripts can predict the name.
            var machineDirectory = Path.Combine(
                outputDirectory,
                areHostsUnique && !machines[i].StartsWith('[') ? machines[i].Split(':')[0] : members[i].ToFileName()
            );
            // A node with a loopback address runs on this machine, so its paths point into the generated directory.
            var (prefix, defaultData) = MachineAddresses.IsLoopback(members[i])
                ? (Path.GetFullPath($"{machineDirectory}/"), Path.GetFullPath($"{machineDirectory}/data"))
                : ("/etc/firecloud/", "/var/lib/firecloud/node-{node}");
            var colocated = members.FindAll(other => MachineAddresses.AreOnSameMachine(other, members[i]));
            var data = dataDirectory is null ? defaultData : GetDataDirectory(dataDirectory, isShared: colocated.Count > 1);
            var httpPort = FirstHttpPort + colocated.IndexOf(members[i]);
            Directory.CreateDirectory(machineDirectory);
            directories.Add(machineDirectory);
            DurableFiles.Write(Path.Combine(machineDirectory, "secret"), secret);
            DurableFiles.Write(Path.Combine(machineDirectory, "admin-password"), password + "\n");
            DurableFiles.Write(
                Path.Combine(machineDirectory, "firecloud.conf"),
                $$"""
                # To print all settings, including defaults, run: firecloud config --config firecloud.conf
                firecloud.security.secrets = [{{Hocon.Quote($"file:{prefix}secret")}}]
                # Applications use the secret that `firecloud client-secret` prints. To give each application its own
                # secret, replace the next line with client-secrets, and add a user with the name of each secret.
                firecloud.security.derived-client-secret = on
                firecloud {
                  # The zero-based index of this node in the members list.
                  node = {{i}}
                  members = [{{string.Join(", ", members.Select(m => $"\"{m}\""))}}]
                  votes = [{{string.Join(", ", GetVotes(members.Count))}}]
                  # Before you add a second cell, write the output of `firecloud cell id` to this file.
                  cluster-id = {{Hocon.Quote($"file:{prefix}cluster-id")}}
                  # The failure zone of this machine, such as its rack. A node without a zone counts as a zone of its own.
                  zone = {{Hocon.Quote(zones[i] ?? "")}}
                  storage.data-dir = {{Hocon.Quote(data)}}
                  # The UDP port of the control plane, which the other nodes must be able to reach.
                  control.port = {{GetControlPort(members[i], colocated)}}
                  # The users for HTTP and the Redis protocol. The password of admin is in the file admin-password, which the node does not read.
                  # The user clients defines the rights of the secret that `firecloud client-secret` prints.
                  security.users = ["admin {{hash}} admin", "clients - write"]
                  # The listen address for the web UI, metrics and health probes. To allow remote access, use *:{{httpPort}} and configure security.tls.
                  http.listen = "127.0.0.1:{{httpPort}}"
                }

                """
            );
            DurableFiles.SyncDirectoryAndAncestors(machineDirectory);
        }
    }
}
