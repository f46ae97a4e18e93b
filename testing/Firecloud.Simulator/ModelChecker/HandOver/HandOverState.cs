// The state of the hand-over model. It consists only of bytes, so it can be copied, hashed and stored as 64-bit words.
//
// A ballot or a version is one byte, with the epoch in the high four bits and the round in the low four bits. Every attempt has
// its own ballot and writes at most one record, so versions need no sequence number. Round 1 is reserved for ingested records.
//
// A stage is one version of the shard's location: 0 in cell 0, 1 sealed for cell 1, 2 in cell 1, 3 sealed for cell 0, and 4 in
// cell 0.
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Firecloud.Simulator.ModelChecker.HandOver;

/// <summary>The record of the key.</summary>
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
    // The flag uses the spare bit of Acknowledged, because a replica must fit into one word to be sorted.
    private const int UnacceptedFlag = 1 << 7;

    public KeyRecord Record;

    /// <summary>One bit for each attempt whose Accept the replica has acknowledged, and one for the Ingest.</summary>
    public byte Acknowledged;
    public byte Promised;
    public byte PurgeWatermark;
    public byte Stage;

    /// <summary>Gets or sets a value indicating whether a recovery has stored the record although it was undecided.</summary>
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

    /// <summary>A quorum has accepted the record, but the Accept can still reach the other replica.</summary>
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

    /// <summary>One bit for each call that was done before this call started.</summary>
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

    /// <summary>The index of the retry. The lower indexes belong to the first attempts of the calls.</summary>
    public const int Retry = 4;

    /// <summary>The index of the get with which the source copies the key.</summary>
    public const int CopyGet = 5;
    public const int AttemptCount = 6;

    /// <summary>The index of the Ingest in <see cref="ReplicaState.Acknowledged"/>.</summary>
    public const int Ingest = 6;

    public InlineArray6<ReplicaState> Replicas;
    public InlineArray6<AttemptState> Attempts;
    public InlineArray4<CallState> Calls;

    /// <summary>For each cell and stage, the epoch in which the cell has committed the stage, or 0 if it has not.</summary>
    public InlineArray10<byte> Epochs;
    public CopyPhase Copy;

    /// <summary>For each target cell, the record of the Ingest that has been sent to it, if any.</summary>
    public InlineArray2<KeyRecord> Ingests;

    /// <summary>The ballot and the value that the owner of the first call has cached, once that call is done.</summary>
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

    /// <summary>Returns the latest stage that a cell has committed.</summary>
    public int GetStage(int cell)
    {
        var stage = Stages - 1;
        while (Epoch(cell, stage) == 0)
            stage--;
        return stage;
    }

    /// <summary>Returns a ballot of an epoch that is higher than all of its earlier ballots.</summary>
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
