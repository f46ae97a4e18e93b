using System.CommandLine;
using Akka.Configuration;
using Firecloud.Common.Settings;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cells;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Commands.Node;

/// <summary>Defines the <c>init</c> command, which generates the configuration and the credentials of a new cluster.</summary>
internal static class InitCommand
{
    private static readonly Argument<string> OutputDirectoryArgument = new("DIR")
    {
        Description = "The output directory. It must be empty or not exist.",
    };

    private static readonly MachineListArgument MachinesArgument = new()
    {
        Description =
            $"The address (host or host:port) of each machine, as reachable from the other machines. The default port is {MachineAddresses.DefaultPort}. The first machine is the master, which breaks ties if the number of machines is even.",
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

    private static readonly Option<string[]> UsersOption = new("--user")
    {
        Description =
            $"The user of an application, as \"NAME [RIGHTS [PREFIX …]]\". The rights default to write. The option can be repeated, and defaults to \"{InitialUser.DefaultApplication}\".",
        HelpName = "USER",
    };

    private static readonly Option<string?> BackupRepositoryOption = new("--backup-repository")
    {
        Description =
            $"The restic repository of the scheduled backup. With this option, init writes the file {BackupEnvironment.FileName}.",
        HelpName = "URL",
    };

    private static readonly Option<string[]> BackupVariablesOption = new("--backup-variable")
    {
        Description =
            $"An environment variable to copy to {BackupEnvironment.FileName}, such as AWS_SECRET_ACCESS_KEY. The option can be repeated.",
        HelpName = "NAME",
    };

    public static Command Create()
    {
        var command = new Command(
            "init",
            "Generate the configuration for a new cluster, with TLS certificates, the Redis and HTTP listeners, and the users admin, prometheus, backup and those of the applications. DIR receives the credentials of the clients, and one directory per machine. Copy its files to /etc/firecloud on that machine."
        );
        command.Arguments.Add(OutputDirectoryArgument);
        command.Arguments.Add(MachinesArgument);
        command.Options.Add(ZonesOption);
        command.Options.Add(UsersOption);
        command.Options.Add(NewCertificateCommand.NamesOption);
        command.Options.Add(BackupRepositoryOption);
        command.Options.Add(BackupVariablesOption);
        command.Options.Add(DataDirectoryOption);
        command.Options.Add(SecretFileOption);
        command.SetAction(Run);
        return command;
    }

    private static int Run(ParseResult parseResult)
    {
        var root = parseResult.GetValue(OutputDirectoryArgument)!;
        var isWriting = false;
        ClusterPlan plan;
        try
        {
            plan = CreatePlan(parseResult, root);
            if (Directory.CreateDirectory(root).EnumerateFileSystemInfos().Any())
                throw new ConfigurationException(
                    $"The directory {root} is not empty. Specify a different one. The files of an earlier init can be "
                        + "the only copy of a cluster's certificate authority and backup password, so do not delete them."
                );
            isWriting = true;
            plan.Write(root);
        }
        catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
        {
            Printer.PrintError(e.Message);
            return !isWriting || TryDeleteContents(root) ? ExitCodes.BadInput : ExitCodes.Unknown;
        }
        if (Zones.FindCriticalZone([.. plan.Zones.Zip(plan.Votes)]) is { } critical)
            Printer.PrintError($"Warning: no quorum remains if zone '{critical}' fails. {Zones.Remedy}");
        foreach (var step in GetSandboxSteps(plan, parseResult.GetValue(BackupRepositoryOption)))
            Printer.PrintError(step);
        // Print the directory names only after all files have been written. A failure to print causes exit code 6, which
        // promises that the command completed and that only its output was lost.
        plan.Directories.ForEach(Console.WriteLine);
        return ExitCodes.Success;
    }

    // Returns what the systemd units need in addition, because they hide most of the file system.
    private static IEnumerable<string> GetSandboxSteps(ClusterPlan plan, string? repository)
    {
        if (MachineAddresses.IsLoopback(plan.Members[0]))
            yield break;
        if (plan.DataDirectory?.StartsWith("/var/lib/firecloud/", StringComparison.Ordinal) == false)
            yield return "firecloud.service can store data only in a subdirectory of /var/lib/firecloud. Mount the disk there and "
                + "omit --data. Otherwise, make the user firecloud the owner of the data directory's parent, and add that parent "
                + "to ReadWritePaths with 'systemctl edit firecloud'.";
        if (repository?.StartsWith("sftp:", StringComparison.Ordinal) == true)
            yield return "firecloud-backup.service cannot read /root or /home. Put its SSH key and known_hosts in "
                + "/etc/firecloud-backup/.ssh, with the owner firecloud-backup.";
        if (Path.IsPathRooted(repository) || repository?.StartsWith("local:", StringComparison.Ordinal) == true)
            yield return "firecloud-backup.service cannot write to a local repository. Make the user firecloud-backup its owner, and "
                + "add it to ReadWritePaths with 'systemctl edit firecloud-backup'.";
    }

    private static ClusterPlan CreatePlan(ParseResult parseResult, string root)
    {
        var machines = parseResult.GetValue(MachinesArgument)!;
        var members = MachineAddresses.Parse(machines);
        var repository = parseResult.GetValue(BackupRepositoryOption);
        var variables = parseResult.GetValue(BackupVariablesOption) ?? [];
        if (repository is null && variables.Length > 0)
            throw new ConfigurationException("--backup-variable requires --backup-repository.");
        return new ClusterPlan
        {
            Members = members,
            Directories = MachineAddresses.GetDirectoryNames(machines).ConvertAll(name => Path.Combine(root, name)),
            Zones = ParseZones(parseResult.GetValue(ZonesOption), members.Count),
            DataDirectory = ValidateDataDirectory(parseResult.GetValue(DataDirectoryOption)),
            Secret = LoadOrGenerateSecret(parseResult.GetValue(SecretFileOption)),
            Users = InitialUser.CreateAll(
                parseResult.GetValue(UsersOption) is [_, ..] users ? users : [InitialUser.DefaultApplication]
            ),
            TlsNames = NewCertificateCommand.GetNames(parseResult),
            BackupVariables = repository is null ? null : BackupEnvironment.Generate(members, repository, variables),
        };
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

    // The directory was empty, so it contains only files of this command.
    private static bool TryDeleteContents(string root)
    {
        try
        {
            Array.ForEach(Directory.GetFiles(root), File.Delete);
            Array.ForEach(Directory.GetDirectories(root), directory => Directory.Delete(directory, recursive: true));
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

    private static string? ValidateDataDirectory(string? path)
    {
        if (path is null)
            return null;
        if (string.IsNullOrWhiteSpace(path))
            throw new ConfigurationException("--data must not be blank. Specify a directory.");
        return TypedText.FindPathMistake(path) is { } mistake
            ? throw new ConfigurationException($"--data {path}: {mistake}")
            : path;
    }
}
