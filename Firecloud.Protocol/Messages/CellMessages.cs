// Messages that add and remove cells and that move shards between them (see docs/internals/cells.md). They require the members'
// secret, and are accepted in any epoch.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>
/// Specifies a change to the cluster map. Values may only be appended, because they are part of the wire format.
/// </summary>
internal enum CellCommand : byte
{
    /// <summary>Creates the cluster map if it does not exist, which makes the cluster's members cell 0.</summary>
    Enable = 1,

    /// <summary>Adds a cell without shards. Only cell 0 executes this command.</summary>
    Add = 2,

    /// <summary>
    /// Marks a cell as draining. Cell 0 removes it when it has no data left. Only cell 0 executes this command.
    /// </summary>
    Drain = 3,

    /// <summary>Moves shards from the cell that executes the command to another cell.</summary>
    Move = 4,

    /// <summary>Changes the mode of the balancer. Only cell 0 executes this command.</summary>
    SetBalancer = 5,

    /// <summary>Lets a cell that has lost its state resume with the records that it has. Only that cell executes it.</summary>
    AcceptLoss = 6,

    /// <summary>Prepares a cell for a restore after it has lost its state. <see cref="AcceptLoss"/> ends the restore.</summary>
    StartRestore = 7,

    /// <summary>Resumes a suspended cell 0 because an operator has confirmed that the cluster has no other cell.</summary>
    ResumeAlone = 8,
}

/// <summary>A command that changes the cluster map. The response is an <see cref="AdminReply"/>.</summary>
/// <param name="Command">The kind of change.</param>
internal sealed record CellRequest(CellCommand Command)
{
    /// <summary>Gets the number of the cell to drain or to resume, or of the cell that receives the shards.</summary>
    public int Cell { get; init; }

    /// <summary>Gets the members of the cell to add. The first member becomes its master.</summary>
    public IReadOnlyList<Member> Members { get; init; } = [];

    /// <summary>Gets the shards to move.</summary>
    public IReadOnlyList<int> Shards { get; init; } = [];

    /// <summary>Gets the new mode of the balancer.</summary>
    public BalancerMode Mode { get; init; } = BalancerMode.Running;

    /// <summary>Gets a value indicating whether the command is only validated and described.</summary>
    public bool IsDryRun { get; init; }
}

/// <summary>Sends a cell's committed map to a member of another cell, which merges it and responds with the result.</summary>
/// <param name="Sender">The sender's cell number and cluster map.</param>
/// <param name="IsResponse">True if the message is a response, to which the receiver must not respond.</param>
internal sealed record MapUpdate(Placement Sender, bool IsResponse)
{
    /// <summary>
    /// Gets the request ID, or 0. A suspended cell sets it to ask the receiver to read its map from a quorum. The response echoes
    /// the ID.
    /// </summary>
    public ulong Nonce { get; init; }
}

/// <summary>Sends committed records of shards that are being moved to a replica of the target cell.</summary>
/// <param name="ClusterId">The cluster ID in the sender's map.</param>
/// <param name="MoveEpoch">The epoch in which the source cell sealed (stopped serving) the shards.</param>
/// <param name="Nonce">The ID of the message, which the acknowledgement echoes.</param>
/// <param name="Records">The records in key order, with the versions that they have in the source.</param>
internal sealed record Ingest(ulong ClusterId, uint MoveEpoch, ulong Nonce, IReadOnlyList<IngestedRecord> Records);

/// <summary>A key and its record in an <see cref="Ingest"/>.</summary>
internal readonly record struct IngestedRecord(Key Key, Record Record);

/// <summary>Confirms that a replica has synced a record for every key of an <see cref="Ingest"/>.</summary>
/// <param name="From">The index of the responding member in its own cell.</param>
/// <param name="Epoch">The epoch of the responder's configuration.</param>
/// <param name="Nonce">The nonce of the Ingest.</param>
/// <param name="Votes">The votes in that epoch, because those in the source's map may be outdated.</param>
/// <param name="CrashVector">The responder's crash vector.</param>
internal sealed record IngestAck(int From, uint Epoch, ulong Nonce, Votes Votes, CrashVector CrashVector);
