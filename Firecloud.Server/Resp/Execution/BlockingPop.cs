using System.Buffers;
using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Runs a blocking command as a loop around its plan, which pops without blocking. The timeout never interrupts a pop, so a null
/// response means that nothing was removed.
/// </summary>
/// <param name="call">The command.</param>
internal sealed class BlockingPop(CommandCall call)
{
    // The memory of a key's queue, of the position in it, and of a read's result.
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
            var (mayFail, mayHaveElements) = (false, false);
            foreach (var state in await queues.CheckAsync(waiter))
            {
                mayFail |= state.Kind != ResultKind.Done || (state.Number > 0 && state.ValueKind != waiter.Type);
                mayHaveElements |= state.Number > 0 && state.ValueKind == waiter.Type;
            }
            // The pop reports the error. Later, a key that gets another type does not end the wait, as in Redis.
            var mustPop = isFirst && mayFail;
            if (!mustPop)
                await Client.BlockAsync(() => waiter.IsWoken || waiter.HasTimedOut || waiter.Error is not null);
            if (Client.HasInputEnded)
                return Stop();
            if (waiter.Error is { } error)
                return Responses.Fail(error);
            // The response may be null only if the keys have been empty, even if their elements were meant for older waiters.
            if ((mustPop || mayHaveElements || waiter.IsWoken) && await PopAsync() is { } response)
                return response;
            if (waiter.HasTimedOut)
                return writer => writer.NullArray();
        }
    }

    // Returns null if the keys are empty. A refused pop is repeated, because some workers exit after an error.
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
            var mustRetry =
                pop.Refusal is RefusalCode.NoQuorum or RefusalCode.Busy or RefusalCode.TimedOut or RefusalCode.NotReady
                && Stopwatch.GetElapsedTime(startedAt) < call.Server.Budget.Timeout;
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

    // A client that has exited looks like one that has closed only its sending side, and would lose the element.
    private ResponseWriter Stop()
    {
        Client.Close();
        return Responses.Fail(Responses.InputEnded(call));
    }
}
