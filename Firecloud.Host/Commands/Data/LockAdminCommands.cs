using System.CommandLine;
using System.Text;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Client.Locks;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>locks</c>, <c>holder</c> and <c>unlock</c> commands, which inspect and break locks.</summary>
internal static class LockAdminCommands
{
    public static IEnumerable<Command> CreateAll(Option<bool> json) =>
        [
            CreateListCommand(json),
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
                UnlockAsync
            ),
        ];

    private static async Task<int> UnlockAsync(FirecloudClient client, StoreKey key, bool isJson, CancellationToken stop)
    {
        var result = await client.GetAndDeleteAsync(key, stop);
        // After a failure, the nodes remove the attached keys at the end of the lease.
        await AttachedKeys.RemoveIfEndedAsync(client.Operations, LockNames.TrimPrefix(key.Bytes).ToArray(), stop);
        return Printer.PrintDeleteResult(result, isJson);
    }

    private static Command CreateListCommand(Option<bool> json)
    {
        var prefix = new Argument<string>("PREFIX")
        {
            Description = "List only the locks whose names have this prefix.",
            DefaultValueFactory = _ => "",
        };
        var command = ClientCommands.AddConnectionOptions(
            new Command("locks", "List the held locks and their holders, one per line. Requires admin rights.")
        );
        command.Arguments.Add(prefix);
        command.Options.Add(KeyValueArguments.DatabaseOption);
        command.Options.Add(json);
        command.SetAction(
            (parseResult, cancellationToken) =>
                ClientCommands.RunAsync(parseResult, (client, _) =>
                    ListAsync(client, GetStoredName(parseResult, prefix), parseResult.GetValue(json), cancellationToken)
                )
        );
        return command;
    }

    private static byte[] GetStoredName(ParseResult parseResult, Argument<string> name) =>
        DatabaseKeys.ToKey(KeyValueArguments.GetDatabase(parseResult), Encoding.UTF8.GetBytes(parseResult.GetValue(name)!));

    private static async Task<int> ListAsync(FirecloudClient client, byte[] prefix, bool json, CancellationToken stop)
    {
        var timeoutMs = (int)client.OperationTimeout.TotalMilliseconds;
        var interval = LockNames.GetInterval(prefix);
        while (interval is not null)
        {
            var request = new RangeRequest(interval, int.MaxValue, timeoutMs) { WithValues = true, ReadsReservedKeys = true };
            var page = await client.Ranges.ReadAsync(request, stop);
            if (page.Refusal is { } refusal)
                throw ResultConverter.GetException(refusal, stop)!;
            foreach (var entry in page.Entries)
            {
                var name = LockNames.TrimPrefix(entry.Key.Span).ToArray();
                if (DatabaseKeys.GetNumber(name) == DatabaseKeys.GetNumber(prefix))
                    Printer.PrintRow(json, null, DatabaseKeys.ToName(name), ResultConverter.ToEntry(entry.ToResult()));
            }
            interval = page.Remaining;
        }
        return ExitCodes.Success;
    }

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
        command.Options.Add(KeyValueArguments.DatabaseOption);
        command.Options.Add(json);
        command.SetAction(
            (parseResult, cancellationToken) =>
                ClientCommands.RunAsync(parseResult, (client, _) =>
                    run(
                        client,
                        StoreKey.ForLock(StoreKey.FromStored(GetStoredName(parseResult, name))),
                        parseResult.GetValue(json),
                        cancellationToken
                    )
                )
        );
        return command;
    }
}
