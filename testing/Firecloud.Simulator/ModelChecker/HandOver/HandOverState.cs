// The state of the hand-over model. It consists only of bytes, so it can be copied, hashed and stored as 64-bit words.
//
// A ballot or a version is one byte, with the epoch in the high four bits and the round in the low four bits. Every attempt has
// its own ballot and writes at most one record, so versions need no sequence number. Round 1 is reserved for ingested records.
//
// A stage numbers the progress of the shard's moves: 0 = in cell 0, 1 = sealed and moving to cell 1, 2 = in cell 1, 3 = sealed
// and moving back, and 4 = in cell 0 again.
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Firecloud.Simulator.ModelChecker.HandOver;

/// <summary>The stored record of the model's only key.</summary>
/// <param name="Version">The version, or 0 if there is no record.</param>
/// <param name="Value">The value, or 0 if the key is absent.</param>
/// <param name="HasRetriedCall">True if the deduplication list contains the call that is retried.</param>
/// <param name="DedupWatermark">The highest version whose entry may be missing from the deduplication list.</param>
internal readonly record struct KeyRecord(byte Version, byte Value, bool HasRetriedCall, byte DedupWatermark)
{
    public bool IsTombstone => Version != 0 && Value == 0;
}

internal struct ReplicaState
{
    // This flag is stored in an unused bit of Acknowledged, because sorting requires a replica's state to fit into 64 bits.
    private const int UnacceptedFlag = 1 << 7;

    public KeyRecord Record;

    /// <summary>
    /// A bit mask of the messages that the replica has acknowledged: one bit for each attempt's Accept request, and one for the
    /// Ingest message.
    /// </summary>
    public byte Acknowledged;
    public byte Promised;
    public byte PurgeWatermark;
    public byte Stage;

    /// <summary>
    /// Gets or sets a value indicating whether recovery copied the record without evidence that a quorum had accepted it.
    /// </summary>
    public bool IsUnaccepted
    {
        readonly get => (Acknowledged & UnacceptedFlag) != 0;
        set => Acknowledged = (byte)(value ? Acknowledged | UnacceptedFlag : Acknowledged & ~UnacceptedFlag);
    }

    public void Store(KeyRecord record) => (Record, IsUnaccepted) = (record, false);
}

internal enum AttemptPhase : byte
{
    NotStarted,
    Pulling,
    Accepting,

    /// <summary>A quorum has accepted the record, but the Accept request can still reach the remaining replica.</summary>
    Chosen,
    Ended,
}

internal struct AttemptState
{
    /// <summary>The record that the attempt writes. Its version is the attempt's ballot.</summary>
    public KeyRecord Record;
    public AttemptPhase Phase;
    public byte Cell;
    public byte Stage;
    public byte Result;
}

internal enum CallStatus : byte
{
    NotStarted,
    Running,
    Done,
    Unknown,
}

[StructLayout(LayoutKind.Sequential, Size = 4)]
internal struct CallState
{
    public CallStatus Status;
    public byte Result;

    /// <summary>A bit mask of the calls that completed before this call started.</summary>
    public byte Predecessors;
}

internal enum CopyPhase : byte
{
    NotScanned,
    NeedsGet,
    Done,
}

[StructLayout(LayoutKind.Sequential, Size = 144)]
internal struct HandOverState
{
    public const int ReplicasPerCell = 3;
    public const int Stages = 5;

    /// <summary>The attempt index reserved for the retry. Lower indexes identify each call's first attempt.</summary>
    public const int Retry = 4;

    /// <summary>The attempt index reserved for the get that the source cell sends to make the target cell copy the key.</summary>
    public const int CopyGet = 5;
    public const int AttemptCount = 6;

    /// <summary>The position of the Ingest message's bit in <see cref="ReplicaState.Acknowledged"/>.</summary>
    public const int Ingest = 6;

    public InlineArray6<ReplicaState> Replicas;
    public InlineArray6<AttemptState> Attempts;
    public InlineArray4<CallState> Calls;

    /// <summary>For each cell and stage, the epoch in which the cell has committed the stage, or 0 if it has not.</summary>
    public InlineArray10<byte> Epochs;
    public CopyPhase Copy;

    /// <summary>The record that has been sent to each cell in an Ingest message, if any.</summary>
    public InlineArray2<KeyRecord> Ingests;

    /// <summary>The ballot and value that the shard owner caches when it completes the first call.</summary>
    public AttemptState Cache;
    public bool HasLostState;

    /// <summary>The first-attempt ballot of the call that is retried.</summary>
    public byte FirstBallot;

    /// <summary>The version that the write of the retried call must exceed.</summary>
    public byte Floor;

    [UnscopedRef]
    public Span<long> Words => MemoryMarshal.Cast<HandOverState, long>(new Span<HandOverState>(ref this));

    [UnscopedRef]
    public Span<ReplicaState> GetReplicas(int cell) =>
        ((Span<ReplicaState>)Replicas).Slice(cell * ReplicasPerCell, ReplicasPerCell);

    [UnscopedRef]
    public ref byte Epoch(int cell, int stage) => ref Epochs[(cell * Stages) + stage];

    /// <summary>Returns the latest stage of the shard move that the cell has committed.</summary>
    public int GetStage(int cell)
    {
        var stage = Stages - 1;
        while (Epoch(cell, stage) == 0)
            stage--;
        return stage;
    }

    /// <summary>Returns a new ballot that is higher than all earlier ballots in the given epoch.</summary>
    public byte GetNextBallot(int epoch)
    {
        var highest = Raise(Raise(epoch << 4 | 1, FirstBallot), Cache.Record.Version);
        foreach (var replica in Replicas)
            highest = Raise(Raise(Raise(highest, replica.Promised), replica.Record.Version), replica.PurgeWatermark);
        foreach (var attempt in Attempts)
            highest = Raise(highest, attempt.Record.Version);
        return (byte)(highest + 1);

        int Raise(int current, byte ballot) => ballot >> 4 == epoch ? Math.Max(current, ballot) : current;
    }

    /// <summary>Discards an attempt and the acknowledgements of its Accept.</summary>
    public void ResetAttempt(int index, AttemptPhase phase)
    {
        Attempts[index] = new AttemptState { Phase = phase };
        foreach (ref var replica in Replicas)
            replica.Acknowledged &= (byte)~(1 << index);
    }

    /// <summary>Sorts the replicas of each cell. They are interchangeable, so equivalent states become equal.</summary>
    public void SortReplicas()
    {
        Words[..ReplicasPerCell].Sort();
        Words.Slice(ReplicasPerCell, ReplicasPerCell).Sort();
    }
}
