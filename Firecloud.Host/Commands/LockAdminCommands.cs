using System.CommandLine;
using Firecloud.Client;

namespace Firecloud.Host.Commands;

/// <summary>Defines the <c>holder</c> and <c>unlock</c> commands, with which an operator inspects or breaks a lock.</summary>
internal static class LockAdminCommands
{
    public static IEnumerable<Command> CreateAll(Option<bool> json) =>
        [
            Create(
                "holder",
                "Print the holder of a lock. Exits with code 1 if the lock is not held.",
                json,
                async (client, key, isJson, cancellationToken) =>
                    Printer.PrintEntry(await client.GetAsync(key, cancellationToken), isJson, raw: false)
            ),
            Create(
                "unlock",
                "Break a lock and print its previous holder. Another client can acquire the lock before that holder has stopped its "
                    + "work. Exits with code 1 if the lock was not held.",
                json,
                async (client, key, isJson, cancellationToken) =>
                    Printer.PrintDeleteResult(await client.GetAndDeleteAsync(key, cancellationToken), isJson)
            ),
        ];

    private static Command Create(
        string commandName,
        string description,
        Option<bool> json,
        Func<FirecloudClient, StoreKey, bool, CancellationToken, Task<int>> run
    )
    {
        var name = new Argument<string>("NAME") { Description = "The name of the lock." };
        var command = ClientCommands.AddConnectionOptions(new Command(commandName, description));
        command.Arguments.Add(name);
        command.Options.Add(json);
        command.SetAction(
            (parseResult, cancellationToken) =>
                ClientCommands.RunAsync(parseResult, (client, _) =>
                    run(client, StoreKey.ForLock(parseResult.GetValue(name)!), parseResult.GetValue(json), cancellationToken)
                )
        );
        return command;
    }
}
