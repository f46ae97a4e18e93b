using System.CommandLine;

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
            .. ClientCommands.CreateAll(),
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
