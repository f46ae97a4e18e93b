using System.Diagnostics.CodeAnalysis;

namespace Firecloud.Protocol.Model;

/// <summary>Reads several keys of one cell at one instant. The request is addressed to the first key.</summary>
internal sealed record AtomicReadOperation : Operation
{
    [SetsRequiredMembers]
    public AtomicReadOperation(Key[] keys)
    {
        Kind = OperationKind.Get;
        Keys = keys;
    }

    public Key[] Keys { get; }

    internal override long SizeInBytes => (OverheadBytes * Keys.Length) + PayloadBytes;

    internal override int PayloadBytes => Keys.Sum(key => key.Length);
}

/// <summary>Reads a key's record from the source cell of a shard move.</summary>
internal sealed record PullOperation : Operation
{
    [SetsRequiredMembers]
    public PullOperation(uint moveEpoch)
    {
        Kind = OperationKind.Pull;
        MoveEpoch = moveEpoch;
    }

    public uint MoveEpoch { get; }
}

/// <summary>Validates a transaction's read. Its condition holds if the key has not been written since then.</summary>
internal sealed record CheckOperation : Operation
{
    [SetsRequiredMembers]
    public CheckOperation(RecordVersion readVersion, bool settlesKey = false)
    {
        Kind = OperationKind.Check;
        ReadVersion = readVersion;
        SettlesKey = settlesKey;
    }

    /// <summary>Gets the version that the Lock or Peek has returned.</summary>
    public RecordVersion ReadVersion { get; }

    /// <summary>Gets a value indicating whether the check stands for a write that has changed nothing.</summary>
    public bool SettlesKey { get; }
}

/// <summary>
/// Marks a put that restores a key after its cell has lost its data. See "Restoring one cell" in docs/internals/backups.md.
/// </summary>
/// <param name="Version">The version of the value in the backup.</param>
internal sealed record RestoredValue(RecordVersion Version);
