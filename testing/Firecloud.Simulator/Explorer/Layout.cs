// Layout.cs - where things lie in a state of the model, an array of words: first the replicas, one block each so that blocks can
// be sorted, then coordinators, calls, their attempts, a few counters, Accepts under way, and the linearizations of the answers
// so far.
namespace Firecloud.Simulator.Explorer;

/// <summary>A replica: what it keeps, and what it has answered (a bit per message or attempt) with which life vector.</summary>
internal static class ReplicaAt
{
    public const int Record = 0;
    public const int Promised = 1;
    public const int Dropped = 2;

    /// <summary>Accepts answered, a bit per message.</summary>
    public const int Oks = 3;

    /// <summary>Confirms answered, a bit per attempt.</summary>
    public const int Confirms = 4;

    /// <summary>Reads answered, 13 bits per call: version, value, heard, answered.</summary>
    public const int Reads = 5;

    /// <summary>The newest that it has adopted, from 0.</summary>
    public const int Epoch = 6;

    /// <summary>
    /// 0 votes, 1 asks for the life that others know, 2 + 16 * life asks for their state. From here on with lost memories only.
    /// </summary>
    public const int Phase = 7;

    /// <summary>How often each member is known to have lost its memory, 2 bits each.</summary>
    public const int Lives = 8;

    public const int OkLives = 9;
    public const int ConfirmLives = 11;
    public const int ReadLives = 12;
    public const int LookupLives = 13;

    /// <summary>What a recovery got, two words per member.</summary>
    public const int Got = 14;
}

/// <summary>A coordinator.</summary>
internal static class OwnerAt
{
    public const int Ballot = 0;
    public const int Sequence = 1;

    /// <summary>The highest ballot that it knows of.</summary>
    public const int Highest = 2;

    public const int Boot = 3;

    /// <summary>1 while the key is in its cache.</summary>
    public const int Knows = 4;

    public const int Latest = 5;

    /// <summary>The newest version known to be chosen, under this ballot.</summary>
    public const int Chosen = 6;

    /// <summary>The attempt that a Lookup was begun for, from 1; 15: no attempt.</summary>
    public const int LooksFor = 7;

    /// <summary>Attempts that wait for the Lookup, 4 bits each.</summary>
    public const int Waiting = 8;

    /// <summary>The newest version known to be chosen, under any ballot: a floor for gateways.</summary>
    public const int Newest = 9;

    /// <summary>1 while the Lookup is to write the key's newest record again.</summary>
    public const int Refreshes = 10;

    public const int Size = 11;
}

/// <summary>A client's call.</summary>
internal static class CallAt
{
    /// <summary>A <see cref="CallState"/>.</summary>
    public const int State = 0;

    /// <summary>The newest version that anybody had been told when it began.</summary>
    public const int Told = 1;

    /// <summary>How many attempts were made.</summary>
    public const int Attempt = 2;

    /// <summary>The ballot that the first attempt named.</summary>
    public const int Named = 3;

    public const int Floor = 4;

    /// <summary>The newest attempt that each coordinator has seen, 4 bits each.</summary>
    public const int Seen = 5;

    public const int Size = 6;
}

/// <summary>An attempt of a call.</summary>
internal static class JobAt
{
    /// <summary>A <see cref="JobState"/>.</summary>
    public const int State = 0;

    /// <summary>Its coordinator.</summary>
    public const int Where = 1;

    public const int Version = 2;

    /// <summary>Of a Read: the epoch that it asks.</summary>
    public const int Result = 3;

    /// <summary>1: needs no Confirm any more; 2: a record keeps the answer.</summary>
    public const int Confirmed = 4;

    /// <summary>1: the first attempt, under the ballot that it named.</summary>
    public const int Fresh = 5;

    public const int Size = 6;
}

/// <summary>Counters, and ghosts that only invariants look at.</summary>
internal static class GlobalAt
{
    public const int Messages = 0;
    public const int Linearizations = 1;
    public const int HighestChosen = 2;
    public const int HighestTold = 3;
    public const int Refreshed = 4;
    public const int OtherKeys = 5;
    public const int Forgot = 6;
    public const int Restarted = 7;

    /// <summary>The newest that is decided, from 0.</summary>
    public const int Epoch = 8;

    /// <summary>The first by whose votes alone something may be chosen.</summary>
    public const int Settled = 9;

    public const int Size = 10;
}

/// <summary>How far a call is.</summary>
internal static class CallState
{
    public const int NotBegun = 0;
    public const int UnderWay = 1;
    public const int Done = 2;

    /// <summary>Its caller was told that nobody can know.</summary>
    public const int Unknown = 3;
}

/// <summary>How far an attempt is.</summary>
internal static class JobState
{
    public const int NotSent = 0;
    public const int OnItsWay = 1;
    public const int LooksUp = 2;
    public const int Writes = 3;
    public const int Confirms = 4;
    public const int Reads = 5;

    /// <summary>Answered, or never answered.</summary>
    public const int Over = 6;
}

/// <summary>What is known of an Accept under way.</summary>
internal static class Mark
{
    /// <summary>Some replica kept its record: others may hear of it.</summary>
    public const long Stored = 1;

    /// <summary>Its owner has sent the Drop of this tombstone.</summary>
    public const long DropSent = 2;

    /// <summary>A tombstone of another key of the shard.</summary>
    public const long OtherKey = 4;
}

/// <summary>Where the blocks begin, for one scope.</summary>
internal sealed class Layout
{
    public const int MaxMessages = 16;
    public const int MaxLinearizations = 200;

    public Layout(Scope scope)
    {
        Lookups = scope.LosesMemory ? ReplicaAt.Got + 2 * scope.Members : ReplicaAt.Phase;
        ReplicaSize = Lookups + scope.Coordinators;
        Owners = scope.Members * ReplicaSize;
        Calls = Owners + scope.Coordinators * OwnerAt.Size;
        Jobs = Calls + scope.Calls.Count * CallAt.Size;
        Globals = Jobs + scope.Jobs * JobAt.Size;
        Messages = Globals + GlobalAt.Size;
        Linearizations = Messages + 2 * MaxMessages;
        Size = Linearizations + MaxLinearizations;
    }

    /// <summary>Within a replica: its answers to each coordinator's Lookup.</summary>
    public int Lookups { get; }

    public int ReplicaSize { get; }

    public int Owners { get; }

    public int Calls { get; }

    public int Jobs { get; }

    public int Globals { get; }

    public int Messages { get; }

    public int Linearizations { get; }

    public int Size { get; }
}
