using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Checked = Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

/// <summary>One client operation in the history of a simulation run, together with its result.</summary>
internal sealed class ClientOperation(int number, int endpoint, Key key, Operation operation)
{
    private readonly List<PendingRequest> _calls = [];

    public int Number => number;
    public int Endpoint => endpoint;
    public Key Key => key;
    public Operation Operation => operation;
    public long CalledAt { get; set; }
    public long ReturnedAt { get; set; } = Checked.Operation.Never;
    public OperationResult Result { get; set; }

    /// <summary>Gets or sets the version that any write by this operation must exceed.</summary>
    public RecordVersion Floor { get; set; }

    /// <summary>
    /// Gets or sets the request ID and lower version bound that the client reuses when it submits the operation at several nodes.
    /// Null if the operation is submitted only once.
    /// </summary>
    public (RequestId Id, RecordVersion Floor)? SharedRequest { get; set; }

    /// <summary>
    /// Gets a value indicating whether the operation must succeed, which is required once the cluster has healed. After an
    /// unknown result, the client may reissue the operation a few times.
    /// </summary>
    public bool MustSucceed { get; init; }

    /// <summary>Gets the number of times that the client may still reissue the operation after an unknown result.</summary>
    public int TriesLeft { get; init; }

    public IReadOnlyList<PendingRequest> Submissions => _calls;

    /// <summary>Gets the request IDs of the operation, one for each endpoint at which the client submitted it.</summary>
    public IEnumerable<RequestId> Ids => _calls.Select(c => c.Id);

    /// <summary>
    /// Gets or sets a value indicating whether the client has reissued this operation as a new one, for example after an unknown
    /// result.
    /// </summary>
    public bool WasReissued { get; set; }

    /// <summary>Gets or sets a value indicating whether the client stopped waiting during an interruption of its node.</summary>
    public bool HasClientLeft { get; set; }

    /// <summary>Returns a copy of this operation with the given index in the history.</summary>
    public ClientOperation WithIndex(int index) =>
        new(index, Endpoint, Key, Operation) { MustSucceed = MustSucceed, TriesLeft = TriesLeft };

    /// <summary>Records one submission of the operation. An operation can be submitted at several endpoints.</summary>
    public void AddSubmission(PendingRequest call) => _calls.Add(call);

    public bool HasReturned => ReturnedAt != Checked.Operation.Never;

    /// <summary>Gets a value indicating whether the operation sets the lease of a lock.</summary>
    public bool HasLease => Operation.IsLease && LockNames.IsLockKey(Key.Span);

    public long DurationMs => HasReturned ? (ReturnedAt >> SimHistory.SequenceBits) - (CalledAt >> SimHistory.SequenceBits) : 0;

    public override string ToString() =>
        $"#{number} at {endpoint}: {key} {PacketFormatter.Format(operation)}"
        + (HasReturned ? $" -> {Result.Kind} {Result.Reason} {Result.Message}" : " -> no response");
}

internal sealed class SimCall(Simulation simulation, ClientOperation clientOperation, int endpoint, int timeoutMs)
    : PendingRequest(clientOperation.Key, clientOperation.Operation, timeoutMs)
{
    public ClientOperation ClientOperation => clientOperation;
    public int Endpoint => endpoint;
    public bool IsDone { get; private set; }

    public override void Complete(in OperationResult result)
    {
        if (IsDone)
            throw new InvalidOperationException($"The operation was completed twice: {clientOperation}");
        IsDone = true;
        simulation.OnCallCompleted(this, result);
    }
}
