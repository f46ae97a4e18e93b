// Defines the layout of a model state, which is an array of 64-bit words.
//
// The array starts with one block per replica, so that replicas can be sorted for symmetry reduction. These blocks are followed
// by the coordinators, calls, attempts, global counters, in-flight Accept requests and linearizations.
namespace Firecloud.Simulator.ModelChecker;

/// <summary>
/// The indexes of the fields in a replica's part of the model state. The fields hold its stored data, its sent responses, and the
/// crash vector that it sent with each response.
/// </summary>
internal static class ReplicaField
{
    public const int Record = 0;
    public const int Promised = 1;
    public const int PurgeWatermark = 2;

    /// <summary>
    /// The index, within a replica's encoded state, of the bit mask that has one bit set for each in-flight Accept request that
    /// the replica has acknowledged.
    /// </summary>
    public const int AcceptAcks = 3;

    /// <summary>
    /// The index of the state word that records which Confirm requests the replica has acknowledged (one bit per attempt). A
    /// Confirm request checks that a coordinator's ballot is still current.
    /// </summary>
    public const int Confirms = 4;

    /// <summary>
    /// The offset, within a replica's part of the model state, of the word that holds the replica's responses to quorum reads.
    /// Each response uses 13 bits: the version, the value, a flag for records copied by repair or recovery, and a flag that is
    /// set once the replica has responded.
    /// </summary>
    public const int Reads = 5;

    /// <summary>The index of the state word that holds the replica's current epoch. Epochs are numbered from 0.</summary>
    public const int Epoch = 6;

    /// <summary>
    /// The index of the state word that holds the recovery phase: 0 in normal operation, 1 while the replica requests its last
    /// incarnation number, 2 while it reads records, and 3 while it reads purge watermarks. In phases 2 and 3, the bits above the
    /// lowest four hold the incarnation number. This field and the following ones exist only if replicas can lose their state.
    /// </summary>
    public const int Phase = 7;

    /// <summary>
    /// The word index, within a replica's state, of the highest known incarnation number of each member (2 bits per
    /// member).
    /// </summary>
    public const int CrashVector = 8;

    public const int AcceptCrashVectors = 9;
    public const int ConfirmCrashVectors = 11;
    public const int ReadCrashVectors = 12;
    public const int PrepareCrashVectors = 13;

    /// <summary>
    /// The index, within a replica's block of the state array, of the data that the replica has received during recovery. The
    /// data takes two words per member.
    /// </summary>
    public const int RecoveryData = 14;
}

/// <summary>The word indexes within a coordinator's block of the model state.</summary>
internal static class OwnerField
{
    public const int Ballot = 0;
    public const int Sequence = 1;

    /// <summary>The index of the state word that holds the highest ballot that the coordinator has observed.</summary>
    public const int HighestBallot = 2;

    public const int Boot = 3;

    /// <summary>
    /// The offset, within a coordinator's part of the model state, of a word that is 1 if the coordinator has cached the key.
    /// </summary>
    public const int IsCached = 4;

    public const int Latest = 5;

    /// <summary>
    /// The index of the coordinator state field that holds the highest version known to be chosen under the current ballot.
    /// </summary>
    public const int Chosen = 6;

    /// <summary>
    /// The offset, within a coordinator's part of the model state, of the word that identifies what started the pending Prepare.
    /// The word holds the one-based index of a client's request attempt. It is 0 if no Prepare is pending, and 15 if the
    /// coordinator started the Prepare on its own.
    /// </summary>
    public const int PrepareInitiator = 7;

    /// <summary>The offset of the queue of client attempts that wait for the pending Prepare (4 bits per attempt).</summary>
    public const int Waiting = 8;

    /// <summary>
    /// The index, within a coordinator's block of the state array, of the highest version that the coordinator knows to be chosen
    /// under any ballot. A new write may be required to exceed this version.
    /// </summary>
    public const int LatestChosen = 9;

    /// <summary>
    /// The index of a flag within a coordinator's block of the state array. The flag is 1 if the coordinator must rewrite the
    /// key's latest record when the pending Prepare completes.
    /// </summary>
    public const int RewritesAfterPrepare = 10;

    public const int Size = 11;
}

/// <summary>The word indexes within a client call's block of the model state.</summary>
internal static class CallField
{
    /// <summary>
    /// The offset, within a client call's part of the model state, of the word that holds its <see cref="CallState"/>.
    /// </summary>
    public const int State = 0;

    /// <summary>The offset of the highest version that any client had received when the call started.</summary>
    public const int HighestReturnedAtStart = 1;

    /// <summary>The index of the state word that counts the attempts that the gateway has sent for the call.</summary>
    public const int Attempt = 2;

    /// <summary>The word index, within a call's state, of the ballot that was sent with the call's first attempt.</summary>
    public const int FirstAttemptBallot = 3;

    public const int Floor = 4;

    /// <summary>
    /// The word index, within a call's state, of the highest attempt number that each coordinator has received for the call
    /// (4 bits per coordinator).
    /// </summary>
    public const int HighestAttemptSeen = 5;

    public const int Size = 6;
}

/// <summary>The layout of the words in a model state that describe one attempt of a client call.</summary>
internal static class AttemptField
{
    /// <summary>The word index, within an attempt's state, of its <see cref="AttemptState"/> value.</summary>
    public const int State = 0;

    /// <summary>The index of the state word that identifies the coordinator to which the attempt was sent.</summary>
    public const int Coordinator = 1;

    public const int Version = 2;

    /// <summary>
    /// The index, within an attempt's block of the state array, of the attempt's result. For a quorum read, this word instead
    /// holds the epoch in which the read was sent.
    /// </summary>
    public const int Result = 3;

    /// <summary>
    /// The index of the state word that holds the attempt's flags. Bit 0 is set if the coordinator no longer needs a quorum to
    /// confirm that its ballot is current. Bit 1 is set if the result is stored in the key's deduplication list.
    /// </summary>
    public const int Confirmed = 4;

    /// <summary>
    /// The index of the state word that is 1 if this is the call's first attempt and it runs under the ballot that the gateway
    /// specified.
    /// </summary>
    public const int IsFirstAttempt = 5;

    public const int Size = 6;
}

/// <summary>
/// The word indexes of the global counters and the ghost variables. A ghost variable is read only by invariant checks.
/// </summary>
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

    /// <summary>The index of the state word that holds the latest committed epoch. Epochs are numbered from 0.</summary>
    public const int Epoch = 8;

    /// <summary>
    /// The index, within the global block of the state array, of the latest epoch in which the key's value was copied to a
    /// quorum. The value can then be found without contacting the quorums of older epochs.
    /// </summary>
    public const int ReReplicatedEpoch = 9;

    /// <summary>The index of the word that describes the current round of <see cref="StreamedRepairSteps"/>.</summary>
    public const int RepairRound = 10;

    public const int Size = 11;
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

    /// <summary>The request attempt is over: it has returned a result, or it will never return one.</summary>
    public const int Finished = 6;
}

/// <summary>The flags of an in-flight Accept request.</summary>
internal static class MessageFlags
{
    /// <summary>At least one replica has stored the record, so anti-entropy can copy it to other replicas.</summary>
    public const long Stored = 1;

    /// <summary>The shard owner has sent the request to purge this tombstone.</summary>
    public const long PurgeSent = 2;

    /// <summary>A flag that marks a tombstone for a key other than the modeled key, in the same shard.</summary>
    public const long OtherKey = 4;
}

/// <summary>The start offset of each section of a model state, computed from the bounds of the model.</summary>
internal sealed class Layout
{
    public const int MaxMessages = 16;
    public const int MaxLinearizations = 200;

    public Layout(Scope scope)
    {
        PrepareResponses = scope.CanLoseState ? ReplicaField.RecoveryData + 2 * scope.Members : ReplicaField.Phase;
        RepairRound = PrepareResponses + scope.Coordinators;
        ReplicaSize = RepairRound + (scope.StreamsRepairs ? 1 : 0);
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

    /// <summary>
    /// Gets the offset, within a replica's part of the model state, of the word that <see cref="StreamedRepairSteps"/> uses to
    /// track the current repair round.
    /// </summary>
    public int RepairRound { get; }

    public int ReplicaSize { get; }

    public int Owners { get; }

    public int Calls { get; }

    public int Attempts { get; }

    public int Globals { get; }

    public int Messages { get; }

    public int Linearizations { get; }

    public int Size { get; }
}
