using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Runs a command such as BLPOP, by popping whenever a key probably has an element for it.</summary>
internal sealed class BlockingPop(CommandCall call) : BlockingCommand(call)
{
    protected override async Task<ResponseWriter?> TryFirstAsync(WaitQueues queues, Waiter waiter) =>
        queues.ShouldQueue(waiter.Keys) ? null : await AttemptAsync(Call.Spec);

    protected override async Task<ResponseWriter> WaitAsync(WaitQueues queues, Waiter waiter)
    {
        for (var isFirst = true; ; isFirst = false)
        {
            var isLast = waiter.HasTimedOut;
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
            // Before timing out, try to pop even elements meant for older waiters, because null must mean that the keys were
            // empty.
            mustPop |= isLast && mayHaveElements;
            if (!mustPop && !isLast)
                await BlockAsync(waiter);
            if (EndIfInterrupted(waiter) is { } end)
                return end;
            var shouldPop = mustPop || waiter.IsWoken;
            if (shouldPop && await AttemptAsync(Call.Spec) is { } response)
                return response;
            if (isLast)
                return writer => writer.NullArray();
        }
    }
}
