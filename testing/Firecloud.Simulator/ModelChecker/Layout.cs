// Defines the layout of a model state, which is an array of 64-bit words.
//
// The array starts with one block per replica, so that replicas can be sorted for symmetry reduction. These blocks are followed
// by the coordinators, calls, attempts, global counters, in-flight Accept requests and linearizations.
namespace Firecloud.Simulator.ModelChecker;

/// <summary>
/// The word offsets within a replica's block. The block contains the replica's stored state, the responses it has sent, and the
/// crash vector that it sent with each response.
/// </summary>
internal static class ReplicaField
{
    public const int Record = 0;
    public const int Promised = 1;
    public const int PurgeWatermark = 2;

    /// <summary>The Accept requests that the replica has acknowledged, one bit per in-flight message.</summary>
    public const int AcceptAcks = 3;

    /// <summary>The Confirm requests that the replica has acknowledged, one bit per attempt.</summary>
    public const int Confirms = 4;

    /// <summary>
    /// The replica's responses to quorum reads, 13 bits per call: the version, the value, a flag for records copied by repair or
    /// recovery, and a presence flag.
    /// </summary>
    public const int Reads = 5;

    /// <summary>The zero-based index of the latest epoch that the replica has installed.</summary>
    public const int Epoch = 6;

    /// <summary>
    /// The recovery phase: 0 while voting, 1 while requesting the last known incarnation number, and 2 + 16 * incarnation during
    /// state transfer. This field and the following fields exist only in scopes where replicas can lose their state.
    /// </summary>
    public const int Phase = 7;

    /// <summary>The replica's crash vector, which holds the highest known incarnation number of each member in 2 bits.</summary>
    public const int CrashVector = 8;

    public const int AcceptCrashVectors = 9;
    public const int ConfirmCrashVectors = 11;
    public const int ReadCrashVectors = 12;
    public const int PrepareCrashVectors = 13;

    /// <summary>The data that a recovering replica has received, two words per source member.</summary>
    public const int RecoveryData = 14;
}

/// <summary>The word offsets within a coordinator's block of the model state.</summary>
internal static class OwnerField
{
    public const int Ballot = 0;
    public const int Sequence = 1;

    /// <summary>The highest ballot that the coordinator has observed.</summary>
    public const int HighestBallot = 2;

    public const int Boot = 3;

    /// <summary>1 if the key is in the coordinator's cache, otherwise 0.</summary>
    public const int IsCached = 4;

    public const int Latest = 5;

    /// <summary>The highest version of the coordinator's current ballot that is known to be chosen.</summary>
    public const int Chosen = 6;

    /// <summary>
    /// The one-based index of the attempt that started the pending Prepare. 0 means that no Prepare is pending, and 15 means that
    /// no attempt started it.
    /// </summary>
    public const int PrepareInitiator = 7;

    /// <summary>The queue of attempts that wait for the pending Prepare, 4 bits per attempt.</summary>
    public const int Waiting = 8;

    /// <summary>
    /// The highest version of any ballot that the coordinator knows to be chosen. Gateways use it as the lower bound for the
    /// version of a new write.
    /// </summary>
    public const int LatestChosen = 9;

    /// <summary>
    /// 1 if the coordinator must rewrite the key's latest record when the pending Prepare completes, otherwise 0.
    /// </summary>
    public const int RewritesAfterPrepare = 10;

    public const int Size = 11;
}

/// <summary>The word offsets within a client call's block of the model state.</summary>
internal static class CallField
{
    /// <summary>The progress of the call, as a <see cref="CallState"/> constant.</summary>
    public const int State = 0;

    /// <summary>The highest version that had been returned to any client when the call started.</summary>
    public const int HighestReturnedAtStart = 1;

    /// <summary>The number of attempts that the gateway has sent for the call.</summary>
    public const int Attempt = 2;

    /// <summary>The ballot that the gateway specified in the call's first attempt.</summary>
    public const int FirstAttemptBallot = 3;

    public const int Floor = 4;

    /// <summary>The highest attempt number of the call that each coordinator has received, 4 bits per coordinator.</summary>
    public const int HighestAttemptSeen = 5;

    public const int Size = 6;
}

/// <summary>The word offsets within the block of one attempt of a client call.</summary>
internal static class AttemptField
{
    /// <summary>The progress of the attempt, as a <see cref="AttemptState"/> constant.</summary>
    public const int State = 0;

    /// <summary>The index of the coordinator to which the attempt was sent.</summary>
    public const int Coordinator = 1;

    public const int Version = 2;

    /// <summary>The result of the attempt. For a quorum read, this word holds the epoch in which the read was sent.</summary>
    public const int Result = 3;

    /// <summary>
    /// Flags of the attempt. Bit 0 is set if no further Confirm is required, and bit 1 is set if a record stores the result.
    /// </summary>
    public const int Confirmed = 4;

    /// <summary>
    /// 1 if this is the call's first attempt and it runs under the ballot that the gateway specified, otherwise 0.
    /// </summary>
    public const int IsFirstAttempt = 5;

    public const int Size = 6;
}

/// <summary>The word offsets of global counters and of ghost variables, which only the invariant checks read.</summary>
internal static class GlobalField
{
    public const int Messages = 0;
    public const int Linearizations = 1;
    public const int HighestChosen = 2;
    public const int HighestReturned = 3;
    public const int Rewrites = 4;
    public const int OtherKeys = 5;
    public const int StateLosses = 6;
    public const int Restarts = 7;

    /// <summary>The zero-based index of the latest epoch whose configuration is chosen.</summary>
    public const int Epoch = 8;

    /// <summary>
    /// The oldest epoch whose quorums may still be needed to find a chosen value. It advances when the value is re-replicated in
    /// a later epoch.
    /// </summary>
    public const int ReReplicatedEpoch = 9;

    public const int Size = 10;
}

/// <summary>The progress of a client call in the model.</summary>
internal static class CallState
{
    public const int NotStarted = 0;
    public const int InFlight = 1;
    public const int Done = 2;

    /// <summary>The client received the result "unknown", so the call may or may not take effect.</summary>
    public const int Unknown = 3;
}

/// <summary>The progress of one attempt of a client call in the model.</summary>
internal static class AttemptState
{
    public const int NotSent = 0;
    public const int InTransit = 1;
    public const int Preparing = 2;
    public const int Writing = 3;
    public const int Confirming = 4;
    public const int Reading = 5;

    /// <summary>The attempt has either returned a result or will never return one.</summary>
    public const int Finished = 6;
}

/// <summary>The flags of an in-flight Accept request.</summary>
internal static class MessageFlags
{
    /// <summary>At least one replica has stored the record, so anti-entropy can copy it to other replicas.</summary>
    public const long Stored = 1;

    /// <summary>The shard owner has sent the request to purge this tombstone.</summary>
    public const long PurgeSent = 2;

    /// <summary>The record is a tombstone for a different key of the same shard.</summary>
    public const long OtherKey = 4;
}

/// <summary>The start offset of each section of a model state, computed for one scope.</summary>
internal sealed class Layout
{
    public const int MaxMessages = 16;
    public const int MaxLinearizations = 200;

    public Layout(Scope scope)
    {
        PrepareResponses = scope.CanLoseState ? ReplicaField.RecoveryData + 2 * scope.Members : ReplicaField.Phase;
        ReplicaSize = PrepareResponses + scope.Coordinators;
        Owners = scope.Members * ReplicaSize;
        Calls = Owners + scope.Coordinators * OwnerField.Size;
        Attempts = Calls + scope.Calls.Count * CallField.Size;
        Globals = Attempts + scope.TotalAttempts * AttemptField.Size;
        Messages = Globals + GlobalField.Size;
        Linearizations = Messages + 2 * MaxMessages;
        Size = Linearizations + MaxLinearizations;
    }

    /// <summary>Gets the offset, within a replica's block, of the replica's responses to each coordinator's Prepare.</summary>
    public int PrepareResponses { get; }

    public int ReplicaSize { get; }

    public int Owners { get; }

    public int Calls { get; }

    public int Attempts { get; }

    public int Globals { get; }

    public int Messages { get; }

    public int Linearizations { get; }

    public int Size { get; }
}
