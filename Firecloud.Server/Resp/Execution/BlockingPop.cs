using System.Buffers;
using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Runs a blocking command such as BLPOP by repeating a non-blocking pop. The timeout never interrupts a pop, so a null response
/// means that nothing was removed.
/// </summary>
/// <param name="call">The command.</param>
internal sealed class BlockingPop(CommandCall call)
{
    // The estimated memory per awaited key: its wait queue, this client's entry in the queue, and one read result.
    private const int BytesPerKey = 512;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    private IClientContext Client => call.Client;

    /// <summary>Waits until the command has a response.</summary>
    /// <param name="sources">The keys from which the command pops.</param>
    /// <param name="timeout">The time after which the response is null. It can be infinite.</param>
    /// <exception cref="OperationCanceledException">The connection was terminated.</exception>
    public async Task<ResponseWriter> RunAsync(IEnumerable<byte[]> sources, TimeSpan timeout)
    {
        if (Plan() is { FirstRequest: null } invalid)
            return invalid.Response;
        var waiter = new Waiter(call, [.. sources.Select(key => new Key(key)).Distinct()]);
        Client.ChargeRetainedBytes((long)BytesPerKey * waiter.Keys.Length);
        var queues = call.Server.GetWaitQueues(call.Session);
        if (!queues.ShouldQueue(waiter.Keys) && await PopAsync() is { } response)
            return response;
        using var timer = call.Server.Time.CreateTimer(_ => waiter.TimeOut(), null, timeout, Timeout.InfiniteTimeSpan);
        try
        {
            using (await call.Account.BeginStepAsync(call.GetStepCost()))
                queues.Add(waiter);
            return await WaitAndPopAsync(queues, waiter);
        }
        finally
        {
            using (call.Account.BeginStep(call.GetStepCost()))
                queues.Remove(waiter);
        }
    }

    private async Task<ResponseWriter> WaitAndPopAsync(WaitQueues queues, Waiter waiter)
    {
        for (var isFirst = true; ; isFirst = false)
        {
            var mayFail = false;
            var mayHaveElements = false;
            foreach (var state in await queues.CheckAsync(waiter))
            {
                mayFail |= state.Kind != ResultKind.Done || (state.Number > 0 && state.ValueKind != waiter.Type);
                mayHaveElements |= state.Number > 0 && state.ValueKind == waiter.Type;
            }
            // If the first check fails or finds a wrong type, pop immediately to report the error. As in Redis, a later change of
            // type does not end the wait.
            var mustPop = isFirst && mayFail;
            if (!mustPop)
                await Client.BlockAsync(() => waiter.IsWoken || waiter.HasTimedOut || waiter.HasFailed);
            if (Client.HasInputEnded)
                return Stop();
            if (waiter.HasFailed || Client.IsDraining)
                return Disconnect();
            // Before timing out, try to pop even elements meant for older waiters, because null must mean that the keys were
            // empty.
            var shouldPop = mustPop || mayHaveElements || waiter.IsWoken;
            if (shouldPop && await PopAsync() is { } response)
                return response;
            if (waiter.HasTimedOut)
                return writer => writer.NullArray();
        }
    }

    // Returns null if no source key has an element. Transient refusals are retried until the request timeout.
    private async Task<ResponseWriter?> PopAsync()
    {
        for (var startedAt = Stopwatch.GetTimestamp(); ; await Task.Delay(RetryDelay, call.Account.Terminated))
        {
            CommandCall pop;
            using (await call.Account.BeginStepAsync(call.GetStepCost()))
            {
                if (Client.HasInputEnded)
                    return Stop();
                Client.Batch.Add(pop = Plan());
            }
            await Client.Batch.RunAsync();
            call.IsLong = pop.IsLong;
            if (pop.Refusal == RefusalCode.Cancelled && Client.HasInputEnded)
                return Stop();
            var mustRetry =
                pop.Refusal is RefusalCode.NoQuorum or RefusalCode.Busy or RefusalCode.TimedOut or RefusalCode.NotReady;
            if (mustRetry && (Client.IsDraining || Stopwatch.GetElapsedTime(startedAt) >= call.Server.Budget.Timeout))
                return Disconnect();
            if (!mustRetry && !HasNullResponse(pop))
                return pop.Response;
            Client.Batch.Clear();
            call.Account.Reservation.Release();
            if (!mustRetry)
                return null;
        }
    }

    private CommandCall Plan()
    {
        var pop = new CommandCall(Client, call.Spec, call.Arguments);
        pop.Plan();
        return pop;
    }

    private static bool HasNullResponse(CommandCall pop)
    {
        for (var request = pop.FirstRequest; request is not null; request = request.Next)
        {
            if (request is { Applied: true, Operation.IsRead: false })
                return false;
        }
        var buffer = new ArrayBufferWriter<byte>();
        pop.Response(new RespWriter(buffer));
        return buffer.WrittenSpan is [(byte)'_', ..] or [(byte)'*' or (byte)'$', (byte)'-', ..];
    }

    // Ends the wait without a response. Some job queue clients exit after an error, but all of them reconnect.
    private ResponseWriter Disconnect()
    {
        Client.Close();
        return _ => { };
    }

    // Gives up without popping when the input has ended. The client may have exited, in which case the element would be lost.
    private ResponseWriter Stop()
    {
        Client.Close();
        return Responses.Fail(Responses.InputEnded(call));
    }
}
