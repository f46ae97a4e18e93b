// SimCall.cs - one call of a simulated caller: the request as the gateway sees it, and what the caller was told.
using Firecloud.Protocol;
using Checked = Firecloud.Testing.Checker;

namespace Firecloud.Simulator.Simulation;

/// <summary>What a caller asked and was told; one per operation in the history.</summary>
internal sealed class Asked(int number, int place, Key key, Operation operation)
{
    private readonly List<PendingRequest> _calls = [];

    public int Number => number;
    public int Place => place;
    public Key Key => key;
    public Operation Operation => operation;
    public long CalledAt { get; set; }
    public long ReturnedAt { get; set; } = Checked.Operation.Never;
    public OperationResult Result { get; set; }

    /// <summary>Whatever it writes gets a version above this one.</summary>
    public EntryVersion Floor { get; set; }

    /// <summary>Set where the caller tries it at several nodes under one id.</summary>
    public (RequestId Id, EntryVersion Floor)? Repeated { get; set; }

    /// <summary>
    /// Made after the healing: it has to be answered with done, as one of a few new requests where rule 5 says unknown.
    /// </summary>
    public bool MustBeDone { get; init; }

    /// <summary>How often the caller may still ask anew.</summary>
    public int TriesLeft { get; init; }

    /// <summary>The ids under which it went, one for each place where the caller tried it.</summary>
    public IEnumerable<RequestId> Ids => _calls.Select(c => c.Id);

    /// <summary>The caller was told unknown and asked anew.</summary>
    public bool AskedAgain { get; set; }

    /// <summary>The same with its number in the history.</summary>
    public Asked At(int place) => new(place, Place, Key, Operation) { MustBeDone = MustBeDone, TriesLeft = TriesLeft };

    /// <summary>It is tried at one more place.</summary>
    public void Goes(PendingRequest call) => _calls.Add(call);

    public bool HasReturned => ReturnedAt != Checked.Operation.Never;

    public long TookMs => HasReturned ? (ReturnedAt >> SimHistory.MomentsBits) - (CalledAt >> SimHistory.MomentsBits) : 0;

    public override string ToString() =>
        $"#{number} at {place}: {key} {PacketText.Text(operation)}"
        + (HasReturned ? $" -> {Result.Kind} {Result.Reason} {Result.Message}" : " -> no answer");
}

internal sealed class SimCall(Simulation world, Asked asked, int place, int timeoutMs)
    : PendingRequest(asked.Key, asked.Operation, timeoutMs)
{
    public Asked Asked => asked;
    public int Place => place;
    public bool IsDone { get; private set; }

    public override void Complete(in OperationResult result)
    {
        if (IsDone)
            throw new InvalidOperationException($"Answered twice: {asked}");
        IsDone = true;
        world.Completed(this, result);
    }
}
