using System.Buffers;
using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Runs a blocking command by repeating its non-blocking form. The timeout never interrupts an attempt, so a null response means
/// that nothing was removed or delivered. The keys are read once more after the timeout, because changes are noticed late.
/// </summary>
/// <param name="call">The command.</param>
internal abstract class BlockingCommand(CommandCall call)
{
    // The estimated memory per awaited key: its wait queue, this client's entry in the queue, and one read result.
    private const int BytesPerKey = 512;

    // The longest delay that a .NET timer supports. A larger timeout is treated as infinite.
    private const double MaxTimeoutMs = uint.MaxValue - 1;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    protected CommandCall Call => call;

    private IClientContext Client => call.Client;

    public static TimeSpan ToTimeout(double ms) =>
        ms is > 0 and <= MaxTimeoutMs ? TimeSpan.FromMilliseconds(ms) : Timeout.InfiniteTimeSpan;

    /// <summary>Waits until the command has a response.</summary>
    /// <param name="sources">The keys for which the command waits.</param>
    /// <param name="timeout">The time after which the response is null. It can be infinite.</param>
    /// <param name="group">The consumer group of XREADGROUP, or null.</param>
    /// <exception cref="OperationCanceledException">The connection was terminated.</exception>
    public async Task<ResponseWriter> RunAsync(IEnumerable<byte[]> sources, TimeSpan timeout, byte[]? group = null)
    {
        if (Plan(call.Spec) is { FirstRequest: null } invalid)
            return invalid.Response;
        var waiter = new Waiter(call, [.. sources.Select(call.ToKey).Distinct()]) { Group = group };
        Client.ChargeRetainedBytes((long)BytesPerKey * waiter.Keys.Length);
        var queues = call.Server.GetWaitQueues(call.Session);
        if (await TryFirstAsync(queues, waiter) is { } response)
            return response;
        using var timer = call.Server.Time.CreateTimer(_ => waiter.TimeOut(), null, timeout, Timeout.InfiniteTimeSpan);
        try
        {
            using (await call.Account.BeginStepAsync(call.GetStepCost()))
                queues.Add(waiter);
            return await WaitAsync(queues, waiter);
        }
        finally
        {
            using (call.Account.BeginStep(call.GetStepCost()))
                queues.Remove(waiter);
        }
    }

    /// <summary>Returns the response if the command can complete before it joins the queues, and null otherwise.</summary>
    protected abstract Task<ResponseWriter?> TryFirstAsync(WaitQueues queues, Waiter waiter);

    protected abstract Task<ResponseWriter> WaitAsync(WaitQueues queues, Waiter waiter);

    protected Task BlockAsync(Waiter waiter) => Client.BlockAsync(() => waiter.IsWoken || waiter.HasTimedOut || waiter.HasFailed);

    /// <summary>Closes the connection and returns its last response if the wait cannot continue.</summary>
    protected ResponseWriter? EndIfInterrupted(Waiter waiter) =>
        Client.HasInputEnded || waiter.HasFailed || Client.IsDraining ? Disconnect() : null;

    /// <summary>Returns null for a null response. Transient refusals are retried until the request timeout.</summary>
    protected async Task<ResponseWriter?> AttemptAsync(CommandSpec spec)
    {
        for (var startedAt = Stopwatch.GetTimestamp(); ; await Task.Delay(RetryDelay, call.Account.Terminated))
        {
            CommandCall attempt;
            using (await call.Account.BeginStepAsync(call.GetStepCost()))
            {
                // The client may have exited, in which case a popped element would be lost.
                if (Client.HasInputEnded || Client.Presence.HasClosed || Client.Presence.MayHaveLeft())
                    return Disconnect();
                attempt = Plan(spec);
                // Even a read runs in a group, so that the readers that wake together share it.
                attempt.Command = new PlannedCommand(attempt);
                Client.Batch.Add(attempt);
            }
            await Client.Batch.RunAsync();
            call.IsLong = attempt.IsLong;
            if (attempt.Refusal == RefusalCode.Cancelled && Client.HasInputEnded)
                return Disconnect();
            var mustRetry =
                attempt.Refusal is RefusalCode.NoQuorum or RefusalCode.Busy or RefusalCode.TimedOut or RefusalCode.NotReady;
            if (mustRetry && (Client.IsDraining || Stopwatch.GetElapsedTime(startedAt) >= call.Server.Budget.Timeout))
                return Disconnect();
            if (!mustRetry && !HasNullResponse(attempt))
                return attempt.Response;
            Client.Batch.Clear();
            call.Account.Reservation.Release();
            if (!mustRetry)
                return null;
        }
    }

    /// <summary>Runs a write once and discards its response, so that neither its success nor its failure ends the wait.</summary>
    protected async Task RunWithoutResponseAsync(CommandSpec spec)
    {
        using (await call.Account.BeginStepAsync(call.GetStepCost()))
        {
            var write = Plan(spec);
            write.Command = new PlannedCommand(write);
            Client.Batch.Add(write);
        }
        await Client.Batch.RunAsync();
        Client.Batch.Clear();
        call.Account.Reservation.Release();
    }

    private CommandCall Plan(CommandSpec spec)
    {
        var attempt = new CommandCall(Client, spec, call.Arguments);
        attempt.Plan();
        return attempt;
    }

    private static bool HasNullResponse(CommandCall attempt)
    {
        for (var request = attempt.FirstRequest; request is not null; request = request.Next)
        {
            if (request is { Applied: true, Operation.IsRead: false })
                return false;
        }
        var buffer = new ArrayBufferWriter<byte>();
        attempt.Response(new RespWriter(buffer));
        return buffer.WrittenSpan is [(byte)'_', ..] or [(byte)'*' or (byte)'$', (byte)'-', ..];
    }

    // Closes the connection without a response. A response makes some job queue clients fail or exit, but all of them reconnect.
    private ResponseWriter Disconnect()
    {
        call.Rejection = "ERR The wait was interrupted."; // The audit log must not report the command as executed.
        Client.Close();
        return _ => { };
    }
}
