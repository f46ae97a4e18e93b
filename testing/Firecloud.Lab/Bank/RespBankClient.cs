using Firecloud.Lab.Clients;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clients;
using static Firecloud.Lab.Bank.BankChecker;

namespace Firecloud.Lab.Bank;

/// <summary>Transfers with WATCH, MULTI and EXEC, and reads with MGET, over a connection to one node.</summary>
internal sealed class RespBankClient(RespLabClient connection, TimeSpan timeout) : IBankClient
{
    public string Protocol => Redis;

    public async Task<LabResult> TransferAsync(Transfer transfer)
    {
        var isExecSent = false;
        var result = await connection.RunAsync(RunAsync, timeout);
        if (isExecSent)
            return result;
        await connection.DisposeAsync(); // The next operation reconnects, which discards the watches and the queued commands.
        return result with { Response = Response.Refused };

        async Task<LabResult> RunAsync(RespLabClient.Execute execute)
        {
            if (await execute("WATCH", transfer.From, transfer.To) is { IsError: true } watch)
                return RespLabClient.ToFailure(watch);
            var balances = await execute("MGET", transfer.From, transfer.To);
            if (balances.IsError)
                return RespLabClient.ToFailure(balances);
            var values = ToValues(balances);
            string[][] commands =
            [
                ["MULTI"],
                ["SET", transfer.From, Format(Parse(values[0]) - transfer.Amount)],
                ["SET", transfer.To, Format(Parse(values[1]) + transfer.Amount)],
                ["INCR", transfer.Counter],
            ];
            foreach (var command in commands)
            {
                if (await execute(command) is { IsError: true } error)
                    return RespLabClient.ToFailure(error);
            }
            isExecSent = true;
            return await execute("EXEC") switch
            {
                { IsError: true } error => RespLabClient.ToFailure(error),
                { Items: [] } => LabResult.Refused(LabResult.Conflict),
                _ => LabResult.Done(Response.Written()),
            };
        }
    }

    public Task<LabResult> ReadAsync(IReadOnlyList<string> keys, Action<IReadOnlyList<string?>> onRead) =>
        connection.RunAsync(
            async execute =>
            {
                var reply = await execute(["MGET", .. keys]);
                if (reply.IsError)
                    return RespLabClient.ToFailure(reply);
                onRead(ToValues(reply));
                return LabResult.Done(Response.Written());
            },
            timeout
        );

    public ValueTask DisposeAsync() => connection.DisposeAsync();

    private static string?[] ToValues(RespReply reply) => [.. reply.Items.Select(item => item.IsNull ? null : item.Text)];
}
