using System.CommandLine;
using System.Security.Cryptography;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Protocol;
using Firecloud.Transport;

namespace Firecloud.Host.Commands;

/// <summary>init: settings and a secret for each machine of a new cluster.</summary>
internal static class InitCommand
{
    private const int DefaultPort = 8808;

    private static readonly Argument<string> Folder = new("FOLDER")
    {
        Description = "Where to write them. It must not exist, or be empty.",
    };

    private static readonly Argument<string[]> Machines = new("MACHINE …")
    {
        Description =
            $"host or host:port of each, as the machines know each other. Without a port: {DefaultPort}. The first is the master.",
        Arity = ArgumentArity.OneOrMore,
    };

    private static readonly Option<string> Data = new("--data")
    {
        Description = "The folder for the records on each machine.",
        HelpName = "FOLDER",
        DefaultValueFactory = _ => "/var/lib/firecloud/node-{node}",
    };

    private static readonly Option<string?> SecretFile = new("--secret-file")
    {
        Description = "The members' secret. Default: a new one.",
        HelpName = "FILE",
    };

    public static Command Create()
    {
        var command = new Command(
            "init",
            "Write the settings of a new cluster. Each machine gets a directory with firecloud.conf, secret and admin-password; copy it to /etc/firecloud."
        );
        command.Arguments.Add(Folder);
        command.Arguments.Add(Machines);
        command.Options.Add(Data);
        command.Options.Add(SecretFile);
        command.SetAction(parsed =>
        {
            List<string> directories = [];
            try
            {
                var folder = parsed.GetValue(Folder)!;
                var machines = parsed.GetValue(Machines)!;
                var (members, secret) = (Members(machines), SecretOf(parsed.GetValue(SecretFile)));
                Write(folder, machines, members, parsed.GetValue(Data)!, secret, directories);
            }
            catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
            {
                Printer.Error(e.Message);
                return TryDelete(directories) ? ExitCodes.BadInput : ExitCodes.Unknown;
            }
            // Print only after all files have been written. A failure to print results in exit code 6, which tells the caller
            // that the command completed and only its output was lost.
            directories.ForEach(Console.WriteLine);
            return ExitCodes.Done;
        });
        return command;
    }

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
            Printer.Error($"The incomplete files could not be deleted: {e.Message}");
            return false;
        }
    }

    private static List<Member> Members(string[] machines)
    {
        if (machines.Length > Votes.MaxMembers)
            throw new ConfigurationException($"{machines.Length} machines were given; 1 to {Votes.MaxMembers} are allowed.");
        var members = new List<Member>();
        foreach (var machine in machines)
        {
            var address = machine.Contains(':', StringComparison.Ordinal) ? machine : $"{machine}:{DefaultPort}";
            if (HostPort.WhyNone(address, out var host, out var port) is { } wrong)
                throw new ConfigurationException(wrong);
            if (!HostPort.IsHost(host))
                throw new ConfigurationException($"'{host}' is no name of a machine.");
            var member = new Member(host, port);
            if (members.Contains(member))
                throw new ConfigurationException($"{member} was given twice; every machine needs its own address.");
            members.Add(member);
        }
        return members;
    }

    private static string SecretOf(string? file)
    {
        if (file is null)
            return Secrets.New() + "\n";
        _ = Secrets.ForClients($"file:{file}"); // refuses weak ones
        return File.ReadAllText(file);
    }

    private static void Write(
        string folder,
        string[] machines,
        List<Member> members,
        string data,
        string secret,
        List<string> directories
    )
    {
        if (Directory.Exists(folder) && Directory.EnumerateFileSystemEntries(folder).Any())
            throw new ConfigurationException($"{folder} is not empty; name a new folder, or delete what is in it.");
        // A master breaks ties, which an odd number of members does not have.
        var votes = members.Select((_, i) => i == 0 && members.Count % 2 == 0 ? 2 : 1);
        var areHostsEnough = members.Select(m => m.Host).Distinct().Count() == members.Count;
        var password = RandomNumberGenerator.GetHexString(32, lowercase: true);
        var hash = PasswordHash.Create(password);
        for (var i = 0; i < members.Count; i++)
        {
            // As it was written, so that scripts find it.
            var machine = Path.Combine(
                folder,
                areHostsEnough ? machines[i].Split(':')[0] : $"{members[i].Host}-{members[i].Port}"
            );
            Directory.CreateDirectory(machine);
            directories.Add(machine);
            File.WriteAllText(Path.Combine(machine, "secret"), secret);
            File.WriteAllText(Path.Combine(machine, "admin-password"), password + "\n");
            File.WriteAllText(
                Path.Combine(machine, "firecloud.conf"),
                $$"""
                # All settings with their defaults: firecloud config --config firecloud.conf
                akka.remote.firecloud-udp.secrets = ["file:/etc/firecloud/secret"]
                # Applications use the secret that `firecloud client-secret` prints. Replace this line with client-secrets to give each its own.
                akka.remote.firecloud-udp.derived-client-secret = on
                firecloud {
                  # This machine's place in the list, from 0. All other lines are the same on every machine.
                  node = {{i}}
                  members = [{{string.Join(", ", members.Select(m => $"\"{m}\""))}}]
                  votes = [{{string.Join(", ", votes)}}]
                  storage.data-dir = {{ClientSystem.Quoted(data)}}
                  # Users of HTTP and the Redis protocol. The password of admin is in the file admin-password, which the node does not read.
                  resp.users = ["admin {{hash}} admin"]
                  # The web page, metrics and health probes. Use *:9808 and resp.tls to serve other machines.
                  http.listen = "127.0.0.1:9808"
                }

                """
            );
        }
    }
}
