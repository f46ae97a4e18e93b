// The input of the strict serializability checker.
namespace Firecloud.TestSupport.Checker;

/// <summary>A transaction in a recorded history. Its operations take effect atomically and in order, or not at all.</summary>
/// <param name="Operations">
/// The operations, with the responses that the transaction saw. A transaction with an unknown outcome can take effect only in a
/// state that yields these responses.
/// </param>
/// <param name="Outcome">The outcome of the transaction as a whole.</param>
/// <param name="Call">The time of the call, on the same clock as <see cref="Operation.Call"/>.</param>
/// <param name="Return">The time at which the transaction returned, or <see cref="Operation.Never"/>.</param>
public sealed record HistoryTransaction(IReadOnlyList<Operation> Operations, Outcome Outcome, long Call, long Return)
{
    private readonly long? _givenUpAt;

    /// <summary>
    /// Gets the equivalent of <see cref="Operation.GivenUpAt"/>. A later operation on any key that the transaction writes settles
    /// the whole transaction.
    /// </summary>
    public long GivenUpAt
    {
        get => _givenUpAt ?? Return;
        init => _givenUpAt = value;
    }

    /// <summary>
    /// Gets the ID of the connection that sent the transaction, or null if only real time orders the transaction. A client that
    /// reconnects must use a new ID.
    /// </summary>
    public int? Connection { get; init; }

    /// <summary>
    /// Gets the transaction's sequence number on its <see cref="Connection"/>. The numbers may have gaps, but must be unique
    /// within a connection.
    /// </summary>
    public long Sequence { get; init; }

    /// <summary>Creates the transaction that is equivalent to a single-key operation.</summary>
    public static HistoryTransaction Of(Operation operation)
    {
        ArgumentNullException.ThrowIfNull(operation);
        var outcome =
            operation.IsCertain ? Outcome.Done
            : operation.Response.Outcome == Outcome.Refused ? Outcome.Refused
            : Outcome.Unknown;
        return new HistoryTransaction([operation], outcome, operation.Call, operation.Return) { GivenUpAt = operation.GivenUpAt };
    }

    /// <summary>
    /// Returns a copy that is marked as sent on the given connection, so that the checker enforces that connection's send order.
    /// </summary>
    public HistoryTransaction SentOn(int connection, long sequence) => this with { Connection = connection, Sequence = sequence };

    public override string ToString() =>
        $"[{Call} .. {(Outcome == Outcome.Done ? Return : Outcome)}] "
        + (Connection is { } connection ? $"connection {connection} #{Sequence}: " : "")
        + string.Join("; ", Operations.Select(o => $"{HistoryText.FormatRequest(o)} -> {HistoryText.FormatResponse(o)}"))
        + (Outcome == Outcome.Unknown ? HistoryText.FormatGivenUp(GivenUpAt) : "");
}
