using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Runs XREAD or XREADGROUP with the BLOCK option, by repeating the read whenever a stream has changed.</summary>
internal sealed class BlockingStreamRead(CommandCall call, StreamReadOptions options) : BlockingCommand(call)
{
    private readonly StreamRead _read = new(options) { IsBlocking = true };

    public Task<ResponseWriter> RunAsync() =>
        RunAsync(options.Sources.Select(source => source.Key), ToTimeout(options.TimeoutMs!.Value), options.Group);

    protected override async Task<ResponseWriter?> TryFirstAsync(WaitQueues queues, Waiter waiter)
    {
        if (await TryReadAsync(queues, waiter, probesFirst: queues.ShouldQueue(waiter.Keys)) is { } response)
            return response;
        if (_read.MustMarkSeen)
            await RunWithoutResponseAsync(Call.Spec with { Plan = _read.PlanMarkSeen });
        // Resolve $ only once. Otherwise, each attempt would skip the entry that has caused it.
        foreach (var (index, position) in _read.Positions.Index())
            options.Sources[index] = new(options.Sources[index].Key, position);
        return null;
    }

    protected override async Task<ResponseWriter> WaitAsync(WaitQueues queues, Waiter waiter)
    {
        while (true)
        {
            await BlockAsync(waiter);
            if (EndIfInterrupted(waiter) is { } end)
                return end;
            var isLast = waiter.HasTimedOut;
            waiter.IsWoken = false;
            if (await TryReadAsync(queues, waiter, probesFirst: true) is { } response)
                return response;
            if (isLast)
                return StreamResponse.NullArray.WriteTo;
        }
    }

    // A probe only reads, so that an idle consumer never competes for the lock of the stream.
    private async Task<ResponseWriter?> TryReadAsync(WaitQueues queues, Waiter waiter, bool probesFirst)
    {
        if (options.Group is not null && probesFirst)
        {
            var error = await AttemptAsync(Call.Spec with { Plan = _read.PlanProbe });
            if (error is not null || _read.UndeliveredCount == 0)
                return error;
            queues.WakeConsumers(waiter, (_read.UndeliveredCount - 1) / options.Count);
        }
        return await AttemptAsync(Call.Spec with { Plan = _read.Plan });
    }
}
