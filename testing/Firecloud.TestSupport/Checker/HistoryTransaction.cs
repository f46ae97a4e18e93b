// The input of the strict serializability checker.
namespace Firecloud.TestSupport.Checker;

/// <summary>Operations that take effect in order at one instant, or not at all.</summary>
/// <param name="Operations">
/// The operations, with the responses that the transaction saw. A transaction with an unknown outcome can take effect only in a
/// state that yields these responses.
/// </param>
/// <param name="Outcome">The outcome of the transaction as a whole.</param>
/// <param name="Call">The time of the call, on the same clock as <see cref="Operation.Call"/>.</param>
/// <param name="Return">The time of the return. It is ignored unless the transaction is done.</param>
public sealed record HistoryTransaction(IReadOnlyList<Operation> Operations, Outcome Outcome, long Call, long Return)
{
    /// <summary>
    /// Gets the ID of the connection that sent the transaction, or null if only real time orders the transaction. A client that
    /// reconnects must use a new ID.
    /// </summary>
    public int? Connection { get; init; }

    /// <summary>
    /// Gets the position in the order in which <see cref="Connection"/> sent its transactions. Positions may have gaps, but must
    /// be unique within a connection.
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
        return new HistoryTransaction([operation], outcome, operation.Call, operation.Return);
    }

    /// <summary>Returns a copy that is subject to the program order of a connection.</summary>
    public HistoryTransaction SentOn(int connection, long sequence) => this with { Connection = connection, Sequence = sequence };

    public override string ToString() =>
        $"[{Call} .. {(Outcome == Outcome.Done ? Return : Outcome)}] "
        + (Connection is { } connection ? $"connection {connection} #{Sequence}: " : "")
        + string.Join("; ", Operations.Select(o => $"{HistoryText.FormatRequest(o)} -> {HistoryText.FormatResponse(o)}"));
}
