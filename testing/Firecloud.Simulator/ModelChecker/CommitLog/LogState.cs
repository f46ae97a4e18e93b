using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Firecloud.Simulator.ModelChecker.CommitLog;

/// <summary>The content of a key or of the log slot. Within one ballot, the content only increases.</summary>
internal enum Content : byte
{
    Unknown,

    /// <summary>A key's first value, or a log slot before the commit.</summary>
    Initial,

    /// <summary>The transaction's write.</summary>
    Committed,

    /// <summary>The value of the blind write, or a log slot that has been cleared.</summary>
    Later,
}

/// <summary>The progress of opening a shard.</summary>
internal enum Stage : byte
{
    Acquired,
    ShardConfirmed,
    LogConfirmed,
    Open,
}

/// <summary>The progress of the transaction or of the blind write.</summary>
internal enum Progress : byte
{
    NotStarted,
    InFlight,
    Acknowledged,
}

/// <summary>The progress of moving the first key to another cell.</summary>
internal enum MoveStage : byte
{
    NotStarted,
    SealAccepted,
    Pulled,
}

/// <summary>A replicated key in a shard of its own. A set of versions has one bit for each pair of ballot and content.</summary>
internal struct Register
{
    public uint Proposed;
    public uint Chosen;
    public uint Promised;

    public static uint GetVersion(int ballot, Content content) => 1u << ((4 * ballot) + (int)content);
}

/// <summary>What one owner knows about one register.</summary>
internal struct View
{
    public byte Ballot;
    public Stage Stage;
    public Content Cached;

    // True if the cached record is known to be chosen under an earlier ballot.
    public bool WasChosen;

    // True if the cached record is chosen in the log.
    public bool IsLogged;
    public bool MustReplay;
    public bool IsCommitting;
}

/// <summary>A state of <see cref="LogModel"/>.</summary>
[StructLayout(LayoutKind.Sequential, Pack = 1, Size = 112)]
internal struct LogState
{
    public const int MaxOwners = 3;
    public const int RegisterCount = 3;

    public RegisterArray Registers;
    public ViewArray Views;
    public byte LastBallot;
    public byte Owners;
    public Progress Transaction;
    public Progress Put;
    public byte PutBallot;
    public byte TransactionOwner;

    // The first ballot of the paused epoch, or 0.
    public byte PausedBallot;
    public MoveStage Move;

    // The record of the first key in the target cell.
    public Content Pulled;

    // The set of the abstract states that explain all results so far.
    public byte Worlds;

    [UnscopedRef]
    public Span<long> Words => MemoryMarshal.Cast<LogState, long>(new Span<LogState>(ref this));

    [UnscopedRef]
    public ref View GetView(int owner, int register) => ref Views[(owner * RegisterCount) + register];

    [InlineArray(RegisterCount)]
    public struct RegisterArray
    {
        private Register _first;
    }

    [InlineArray(MaxOwners * RegisterCount)]
    public struct ViewArray
    {
        private View _first;
    }
}
