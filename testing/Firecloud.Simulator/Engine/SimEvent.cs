namespace Firecloud.Simulator.Engine;

internal enum EventKind : byte
{
    Deliver,
    Tick,
    Flush,
    Synced,
    MembershipTick,
    Call,
    Fault,
    Restart,
    UpdateView,
    Heal,
    FinalOperation,
    Resubmit,
    Cancel,
    Watch,
    RetryWatchRead,
    RangeStep,
    TransactionStep,
    CellStep,
    FaultStep,
}

/// <summary>An event that is scheduled at a point in virtual time.</summary>
/// <param name="Kind">The kind of event.</param>
/// <param name="From">
/// For a message delivery, the endpoint that sent the message. Otherwise, the endpoint at which the event occurs.
/// </param>
/// <param name="To">The endpoint at which the event occurs.</param>
/// <param name="Payload">The message, call or other payload of the event, if any.</param>
/// <param name="Incarnation">
/// The incarnation that the target endpoint must have when the event is due, or -1 for any incarnation. The event is discarded if
/// the endpoint has crashed in the meantime.
/// </param>
internal readonly record struct SimEvent(EventKind Kind, int From, int To, object? Payload, int Incarnation)
{
    /// <summary>Gets the number of journal entries that a sync covers, or the <see cref="Packet.Sequence"/>.</summary>
    public int Number { get; init; }

    /// <summary>Gets the sender's epoch, if the event delivers a <see cref="Packet"/>.</summary>
    public uint Epoch { get; init; }
}
