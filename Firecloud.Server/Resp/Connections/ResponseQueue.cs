using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Queues a connection's commands until their responses are written. Responses and audit entries are written in command order.
/// </summary>
/// <param name="connection">The connection.</param>
/// <param name="writer">The writer for the connection.</param>
/// <param name="output">The output to which the writer is flushed.</param>
internal sealed class ResponseQueue(RespConnection connection, RespWriter writer, ClientOutput output)
{
    private readonly Queue<CommandCall> _calls = [];
    private readonly Queue<CommandCall> _elements = []; // The unwritten elements of an EXEC response, which are written first.

    private RespSession Session => connection.Session;

    public void Add(CommandCall call) => _calls.Enqueue(call);

    /// <inheritdoc cref="IClientContext.AddResponseElement"/>
    public void AddElement(CommandCall element) => _elements.Enqueue(element);

    /// <summary>Writes all responses, and clears the connection's batch.</summary>
    /// <param name="valueBytes">The total size of the values that the responses retain, in bytes.</param>
    public async Task WriteAllAsync(long valueBytes)
    {
        connection.Meter.AssignWait(_calls);
        while (_elements.TryPeek(out var call) || _calls.TryPeek(out call))
        {
            await CommandAudit.WaitForLogAsync(call);
            var cost = call.GetStepCost(valueBytes);
            var canRefuse = call.Spec.IsSlowRead && _elements.Count == 0; // A committed EXEC must not be refused.
            await RespConnection.LeaveEventLoop(cost);
            WorkStep step = default;
            try
            {
                step = await call.Account.BeginStepAsync(
                    cost == StepCost.Normal && call.Spec.IsExpensive ? StepCost.High : cost,
                    canRefuse
                );
                if (call.Command is null && _elements.Count == 0)
                    call.FirstRequest?.ReadFlat();
            }
            catch (TimeoutException)
            {
                call.Response = Responses.Fail(Responses.NoTurn(call));
            }
            await WriteNextAsync(step);
        }
    }

    /// <summary>
    /// Writes the next queued response, and disposes <paramref name="step"/>, which charges the processor time to the client.
    /// </summary>
    public async Task WriteNextAsync(WorkStep step)
    {
        var isElement = _elements.Count > 0;
        Write((isElement ? _elements : _calls).Dequeue(), step, isElement);
        while (writer.HasPending)
        {
            await output.FlushIfFullAsync();
            await RespConnection.LeaveEventLoop();
            step = await connection.Account.BeginStepAsync();
            writer.WritePending();
            step.End(writer.BytesWritten);
        }
        // After the last response, all values have been copied to the output buffer. Clear the batch before flushing, so that the
        // client is not charged for both copies.
        if (_calls.Count + _elements.Count == 0)
            connection.Batch.Clear();
        await output.FlushIfFullAsync();
    }

    /// <summary>
    /// Audits the pending commands of a closed connection with an unknown outcome, because they may have been applied.
    /// </summary>
    public void AuditAsUnknown()
    {
        foreach (var call in _elements.Concat(_calls))
            CommandAudit.Log(call, RespErrors.ConnectionClosedInFlight);
    }

    /// <summary>Shrinks the queues that grew during a long pipeline or transaction.</summary>
    public void Trim()
    {
        foreach (var queue in (ReadOnlySpan<Queue<CommandCall>>)[_calls, _elements])
        {
            if (queue.Capacity > ClientOverhead.SmallCapacity)
                queue.TrimExcess();
        }
    }

    private void Write(CommandCall call, WorkStep step, bool isElement)
    {
        var writtenBefore = writer.BytesWritten;
        if (!isElement)
        {
            writer.Protocol = Session.Protocol;
            writer.IsMuted = !Session.WantsReplies || Session.RepliesToSkip > 0;
            if (Session.RepliesToSkip > 0)
                Session.RepliesToSkip--;
            CommandTracking.WriteOwnInvalidations(call, writer);
        }
        writer.FirstError = null;
        call.Response(writer);
        step.End(writer.BytesWritten - writtenBefore);
        // Penalize a large command that failed with a client error, because receiving it wasted processor time.
        if (writer.FirstError is { } error && (call.IsRejected || error.StartsWith("ERR", StringComparison.Ordinal)))
            call.Account.ChargeRejectedInput(call.GetSize() is >= MemoryReservation.MinBytes and var bytes ? bytes : 0);
        CommandAudit.Log(call, writer.FirstError);
        connection.Meter.Record(call, isFailure: writer.FirstError is not null);
    }
}
