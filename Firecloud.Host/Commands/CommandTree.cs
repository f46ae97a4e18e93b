using System.CommandLine;
using System.CommandLine.Help;
using Firecloud.Host.Commands.Backups;
using Firecloud.Host.Commands.Cluster;
using Firecloud.Host.Commands.Data;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Options;

namespace Firecloud.Host.Commands;

/// <summary>Defines the root command and its subcommands.</summary>
internal static class CommandTree
{
    /// <summary>Creates the root command. The help lists the subcommands in this order, so the most common come first.</summary>
    public static RootCommand Create()
    {
        var root = new RootCommand("Firecloud is a strongly consistent, replicated key-value store.");
        var nodes = ClientCommands.NodesOption;
        var json = ClientCommands.JsonOption;
        HelpGroup[] groups =
        [
            new("Run nodes", [ServeCommand.Create(), DevCommand.Create(), InitCommand.Create(), ConfigCommand.Create()]),
            new(
                "Read and write keys",
                [
                    KeyCommands.CreateGet(),
                    KeyCommands.CreatePut(),
                    KeyCommands.CreateDelete(),
                    KeyCommands.CreateCompareAndSet(),
                    KeyCommands.CreateIncrement(),
                    TxnCommand.Create(json),
                    KeyCommands.CreateTimeToLive(),
                    ScanCommand.Create(json),
                    DeletePrefixCommand.Create(json),
                    WatchCommand.Create(json),
                ]
            ),
            new("Use locks", [LockCommand.Create(), .. LockAdminCommands.CreateAll(json)]),
            new(
                "Inspect a cluster",
                [
                    StatusCommand.Create(nodes, json, ClientCommands.TimeoutOption),
                    DoctorCommand.Create(nodes, json),
                    TopCommand.Create(),
                    UsageCommand.Create(json),
                    LoadCommand.Create(),
                ]
            ),
            new(
                "Change a cluster",
                [.. new MemberCommands(nodes, json).CreateAll(), CellCommands.Create(nodes, json), .. AdminCommands.CreateAll()]
            ),
            new("Back up and transfer data", [.. BackupCommands.CreateAll()]),
            new(
                "Create credentials",
                [
                    SecretOptions.CreateNewSecretCommand(),
                    SecretOptions.CreateClientSecretCommand(),
                    NewPasswordCommand.Create(),
                    HashPasswordCommand.Create(),
                    NewCertificateCommand.Create(),
                ]
            ),
            new("Set up the shell", [CompletionCommand.Create()]),
        ];
        foreach (var command in groups.SelectMany(group => group.Commands))
            root.Subcommands.Add(command);
        root.Options.OfType<HelpOption>().Single().Action = new GroupedHelpAction(groups);
        return root;
    }
}
