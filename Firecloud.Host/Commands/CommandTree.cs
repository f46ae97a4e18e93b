using System.CommandLine;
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
        Command[] commands =
        [
            ServeCommand.Create(),
            DevCommand.Create(),
            KeyCommands.CreateGet(),
            KeyCommands.CreatePut(),
            KeyCommands.CreateDelete(),
            StatusCommand.Create(ClientCommands.NodesOption, ClientCommands.JsonOption, ClientCommands.TimeoutOption),
            KeyCommands.CreateCompareAndSet(),
            KeyCommands.CreateIncrement(),
            TxnCommand.Create(ClientCommands.JsonOption),
            KeyCommands.CreateTimeToLive(),
            ScanCommand.Create(ClientCommands.JsonOption),
            DeletePrefixCommand.Create(ClientCommands.JsonOption),
            WatchCommand.Create(ClientCommands.JsonOption),
            LockCommand.Create(),
            .. LockAdminCommands.CreateAll(ClientCommands.JsonOption),
            LoadCommand.Create(),
            DoctorCommand.Create(ClientCommands.NodesOption, ClientCommands.JsonOption),
            .. BackupCommands.CreateAll(ClientCommands.NodesOption, ClientCommands.JsonOption),
            .. MemberCommands.CreateAll(ClientCommands.NodesOption, ClientCommands.JsonOption),
            CellCommands.Create(ClientCommands.NodesOption, ClientCommands.JsonOption),
            .. AdminCommands.CreateAll(),
            InitCommand.Create(),
            ConfigCommand.Create(),
            CompletionCommand.Create(),
            SecretOptions.CreateClientSecretCommand(),
            SecretOptions.CreateNewSecretCommand(),
            HashPasswordCommand.Create(),
        ];
        foreach (var command in commands)
            root.Subcommands.Add(command);
        return root;
    }
}
