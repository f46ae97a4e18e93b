using System.Diagnostics;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Connections;

/// <summary>The commands of a connection that have no response yet. The queue writes and audits them in order.</summary>
/// <param name="connection">The connection.</param>
/// <param name="writer">The writer for the connection.</param>
/// <param name="output">The output to which the writer is flushed.</param>
internal sealed class ResponseQueue(RespConnection connection, RespWriter writer, ClientOutput output)
{
    private readonly Queue<CommandCall> _calls = [];
    private readonly Queue<CommandCall> _elements = []; // The rest of an array, which precedes the other responses.

    private RespSession Session => connection.Session;

    private CpuMeter Cpu => connection.Cpu;

    public void Add(CommandCall call) => _calls.Enqueue(call);

    /// <summary>Adds an element of the array whose header is being written. Each element is written as a separate step.</summary>
    public void AddElement(CommandCall element) => _elements.Enqueue(element);

    /// <summary>Writes all responses, and clears the connection's batch.</summary>
    /// <param name="valueBytes">The total size of the values that the responses retain, in bytes.</param>
    public async Task WriteAllAsync(long valueBytes)
    {
        while (_elements.TryPeek(out var call) || _calls.TryPeek(out call))
        {
            await CommandAudit.WaitForLogAsync(call, connection.Terminated);
            var (spec, isMeasured) = (call.Spec, CpuMeter.MustMeasure(call, valueBytes));
            var canRefuse = spec.IsSlowRead && _elements.Count == 0; // The elements belong to a committed transaction.
            if (isMeasured)
                await RespConnection.LeaveEventLoop();
            if (isMeasured && (Cpu.MustWait(call) || spec.IsExpensive) && !await Cpu.TakeTurn(canRefuse))
                call.Response =
                    Session.Flow.IsClosed || !canRefuse
                        ? throw new OperationCanceledException()
                        : Responses.Fail(RespErrors.NoTurn(call));
            await WriteNextAsync(isMeasured);
        }
    }

    /// <summary>Writes the next response without waiting for processor time.</summary>
    public async Task WriteNextAsync(bool isMeasured)
    {
        var isElement = _elements.Count > 0;
        Write((isElement ? _elements : _calls).Dequeue(), isMeasured, isElement);
        for (; writer.HasPending; writer.WritePending())
            await output.FlushIfFullAsync();
        // After the last response, all values have been copied to the output buffer. Clear the batch before flushing, so that the
        // client is not charged for both copies.
        if (_calls.Count + _elements.Count == 0)
            connection.Batch.Clear();
        await output.FlushIfFullAsync();
    }

    /// <summary>Audits the commands of a connection that has closed. They may have been applied.</summary>
    public void AuditAsUnknown()
    {
        foreach (var call in _elements.Concat(_calls))
            CommandAudit.Log(call, RespErrors.ConnectionClosedInFlight);
    }

    /// <summary>Frees the capacity that a long pipeline or transaction has left behind.</summary>
    public void Trim()
    {
        foreach (var queue in (ReadOnlySpan<Queue<CommandCall>>)[_calls, _elements])
        {
            if (queue.Capacity > ClientOverhead.SmallCapacity)
                queue.TrimExcess();
        }
    }

    private void Write(CommandCall call, bool isMeasured, bool isElement)
    {
        var (startedAt, writtenBefore) = (isMeasured ? Stopwatch.GetTimestamp() : 0, writer.BytesWritten);
        if (!isElement)
        {
            writer.Protocol = Session.Protocol;
            writer.IsMuted = !Session.WantsReplies || Session.RepliesToSkip > 0;
            if (Session.RepliesToSkip > 0)
                Session.RepliesToSkip--;
            connection.Notifications.Tracking?.WriteOwnInvalidations(call, writer);
        }
        writer.FirstError = null;
        call.Response(writer);
        if (isMeasured)
            Cpu.Charge(startedAt, writer.BytesWritten - writtenBefore);
        if (writer.FirstError is { } error)
            Cpu.ChargeFailedCommand(call, error);
        CommandAudit.Log(call, writer.FirstError);
    }
}
