namespace Firecloud.Protocol;

/// <summary>One request, as (client, number): kept through every attempt.</summary>
/// <param name="Client">A random 64-bit number of the gateway that took the request, or of a kv739 client's address.</param>
/// <param name="Number">Counts that gateway's requests, or the id that a kv739 client chose.</param>
public readonly record struct RequestId(ulong Client, ulong Number)
{
    /// <inheritdoc/>
    public override int GetHashCode() => FloodProof.HashOf(Client, Number);

    /// <summary>client:number in hexadecimal.</summary>
    public override string ToString() => $"{Client:x}:{Number:x}";
}

/// <summary>What an operation came to.</summary>
public enum Outcome : byte
{
    /// <summary>It did what it says.</summary>
    Applied = 1,

    /// <summary>Its condition did not hold: nothing was changed.</summary>
    NotMatched = 2,

    /// <summary>The value is not a number of the kind to be added to, or the sum would not be one: nothing was changed.</summary>
    NotANumber = 3,

    /// <summary>The value would be longer than is allowed: nothing was changed.</summary>
    TooLarge = 4,
}

/// <summary>One decided request in a record's list (protocol.md section 6, rule 4).</summary>
/// <param name="Id">The request.</param>
/// <param name="Version">The version it was decided under.</param>
/// <param name="Outcome">What it came to.</param>
/// <param name="Number">An increment's result, or the length that an update left; else 0.</param>
public readonly record struct Writer(RequestId Id, EntryVersion Version, Outcome Outcome, long Number);

/// <summary>All that is kept of a key. Immutable; <see cref="None"/> stands for a key that is not held.</summary>
public sealed class Record
{
    /// <summary>Ids kept in a record.</summary>
    public const int WritersKept = 4;

    /// <summary>The key is not held.</summary>
    public static readonly Record None = new();

    private readonly Rest? _rest; // most have none

    /// <summary>The record's place in the key's order. To be set first.</summary>
    public EntryVersion Version { get; init; }

    /// <summary>
    /// The version of the last write that a client asked for; a rewrite of the same value does not change it. It is
    /// <see cref="Version"/> where nothing else is said.
    /// </summary>
    public EntryVersion Modified
    {
        get => _rest?.Modified ?? Version;
        init
        {
            if (value != Version)
                (_rest ??= new Rest()).Modified = value;
        }
    }

    /// <summary>The value; null in a tombstone and where the key is not held.</summary>
    public byte[]? Value { get; init; }

    /// <summary>When the value may be dropped, in milliseconds since 1970 by the owner's clock; 0 is never.</summary>
    public long ExpiresAt
    {
        get => _rest?.ExpiresAt ?? 0;
        init
        {
            if (value != 0)
                (_rest ??= new Rest()).ExpiresAt = value;
        }
    }

    /// <summary>
    /// How long the value lasts from when an owner first knows of it, in milliseconds; then <see cref="ExpiresAt"/> only says when
    /// to look. 0 is no lease (section 11).
    /// </summary>
    public long LeaseMs
    {
        get => _rest?.LeaseMs ?? 0;
        init
        {
            if (value != 0)
                (_rest ??= new Rest()).LeaseMs = value;
        }
    }

    /// <summary>The last few decided requests, oldest first, at most <see cref="WritersKept"/>.</summary>
    public IReadOnlyList<Writer> Writers
    {
        get => PackedWriters.Unpack(Version.Ballot, stackalloc Writer[WritersKept]).ToArray();
        init => PackedWriters = PackedWriters.Of(Version.Ballot, Forgotten, [.. value]);
    }

    /// <summary>The highest version whose id fell off <see cref="Writers"/>.</summary>
    public EntryVersion Forgotten
    {
        get => PackedWriters.Forgotten;
        init => PackedWriters = PackedWriters.Of(Version.Ballot, value, [.. Writers]);
    }

    /// <summary>Both, as they are kept.</summary>
    internal PackedWriters PackedWriters { get; init; }

    /// <summary>True when <see cref="Previous"/> is the value before the last of <see cref="Writers"/> (rule 7).</summary>
    public bool KeepsPrevious
    {
        get => _rest is { KeepsPrevious: true };
        init
        {
            if (value)
                (_rest ??= new Rest()).KeepsPrevious = true;
        }
    }

    /// <summary>The value before the last writer's; null where there was none.</summary>
    public byte[]? Previous
    {
        get => _rest?.Previous;
        init
        {
            if (value is not null)
                (_rest ??= new Rest()).Previous = value;
        }
    }

    /// <summary>True when some version of the key is held, be it a tombstone.</summary>
    public bool Held => !Version.IsNone;

    /// <summary>True when the key is held as deleted.</summary>
    public bool IsTombstone => Held && Value is null;

    /// <summary>When the value expires; 0 where it never does, or there is none.</summary>
    public long Expires => Value is null ? 0 : ExpiresAt;

    /// <summary>The version a client sees: <see cref="EntryVersion.None"/> where there is no value.</summary>
    public EntryVersion Visible => Value is null ? EntryVersion.None : Modified;

    /// <summary>About how many bytes it takes in memory.</summary>
    internal long BytesHeld => 130 + PackedWriters.Length + (_rest?.BytesHeld ?? 0) + (Value?.Length ?? 0);

    /// <summary>
    /// Equal for two replicas' records of a key that have the same version and value; the mark "heard" is not part of it.
    /// </summary>
    /// <param name="key">The record's key.</param>
    internal ulong Digest(Key key) => HashTree.DigestOf(key, Version, Value, Value is null, ExpiresAt);

    /// <summary>An absent key, of which <paramref name="dropped"/> is the newest version that may have been forgotten.</summary>
    /// <param name="dropped">The highest dropped version among the answers (section 8).</param>
    public static Record Absent(EntryVersion dropped) => dropped.IsNone ? None : new Record { Forgotten = dropped };

    /// <summary>The same content under a new version, written by the owner itself, not by a request.</summary>
    /// <param name="version">A version of the owner's ballot.</param>
    /// <param name="expiresAt">Where another time to look at a lease is known; else null.</param>
    public Record Rewritten(EntryVersion version, long? expiresAt = null) =>
        new()
        {
            Version = version,
            Modified = Modified,
            Value = Value,
            ExpiresAt = expiresAt ?? ExpiresAt,
            LeaseMs = LeaseMs,
            PackedWriters = WritersUnder(version.Ballot),
            KeepsPrevious = KeepsPrevious,
            Previous = Previous,
        };

    /// <summary>
    /// This record as the next write finds it once its value has expired: without value, the ids as they are. It is what a write
    /// is computed on, never told to anybody.
    /// </summary>
    public Record Over =>
        new()
        {
            Version = Version,
            Modified = Modified,
            PackedWriters = PackedWriters,
        };

    /// <summary>The tombstone that an owner writes, by no request, once the value has expired.</summary>
    /// <param name="version">A version of the owner's ballot.</param>
    public Record Expired(EntryVersion version) =>
        new()
        {
            Version = version,
            Modified = version,
            PackedWriters = WritersUnder(version.Ballot),
        };

    /// <summary>
    /// True when this record still has what its last request left. An expiry is a change without a request:
    /// <see cref="Modified"/> is newer then than the version of every id.
    /// </summary>
    /// <param name="writer">The last of <see cref="Writers"/>.</param>
    public bool IsAsLeftBy(in Writer writer) => Modified <= writer.Version;

    /// <summary>Finds what a request came to, while its id is on the list.</summary>
    internal bool TryFindWriter(RequestId request, out Writer writer)
    {
        var writers = PackedWriters.Unpack(Version.Ballot, stackalloc Writer[WritersKept]);
        for (var i = writers.Length - 1; i >= 0; i--)
        {
            writer = writers[i];
            if (writer.Id == request)
                return true;
        }
        writer = default;
        return false;
    }

    /// <summary>What a request leaves, when the record before it is known: the list of ids is carried on.</summary>
    /// <param name="version">The new version.</param>
    /// <param name="request">The request's id.</param>
    /// <param name="decision">What the operation came to.</param>
    public Record After(EntryVersion version, RequestId request, in Decision decision)
    {
        Span<Writer> writers = stackalloc Writer[WritersKept + 1];
        writers = writers[..(PackedWriters.Unpack(Version.Ballot, writers).Length + 1)];
        writers[^1] = new Writer(request, version, decision.Outcome, decision.Number);
        var forgotten = Forgotten;
        if (writers.Length > WritersKept)
        {
            forgotten = EntryVersion.Max(forgotten, writers[0].Version);
            writers = writers[1..];
        }
        return new Record
        {
            Version = version,
            Modified = decision.Writes ? version : Modified,
            Value = decision.Writes ? decision.Value : Value,
            ExpiresAt = decision.Writes ? decision.ExpiresAt : ExpiresAt,
            LeaseMs = decision.Writes ? decision.LeaseMs : LeaseMs,
            PackedWriters = PackedWriters.Of(version.Ballot, forgotten, writers),
            KeepsPrevious = decision.KeepsPrevious,
            Previous = decision.KeepsPrevious ? Value : null,
        };
    }

    /// <summary>What a blind put or delete leaves: its own id, and everything before it forgotten.</summary>
    /// <param name="version">The new version.</param>
    /// <param name="request">The request's id.</param>
    /// <param name="decision">What the operation came to.</param>
    public static Record Blind(EntryVersion version, RequestId request, in Decision decision) =>
        new()
        {
            Version = version,
            Modified = version,
            Value = decision.Value,
            ExpiresAt = decision.ExpiresAt,
            LeaseMs = decision.LeaseMs,
            PackedWriters = PackedWriters.Of(
                version.Ballot,
                version.Before,
                [new Writer(request, version, decision.Outcome, decision.Number)]
            ),
        };

    /// <summary>A record with a value, as a blind put without an expiry leaves it.</summary>
    /// <param name="version">Its version.</param>
    /// <param name="request">The request's id.</param>
    /// <param name="value">Its value.</param>
    internal static Record OfBlindPut(EntryVersion version, RequestId request, byte[] value) =>
        Blind(version, request, Decision.Write(value, expiresAt: 0, keepsPrevious: false));

    /// <summary>True for what <see cref="OfBlindPut"/> gives.</summary>
    /// <param name="request">The request's id.</param>
    internal bool IsOfBlindPut(out RequestId request)
    {
        request = default;
        if (Value is null || _rest is not null || !PackedWriters.TryUnpackOnly(Version.Ballot, out var only))
            return false;
        request = only.Id;
        return only == new Writer(request, Version, Outcome.Applied, 0) && Forgotten == Version.Before;
    }

    private PackedWriters WritersUnder(Ballot ballot) =>
        PackedWriters.Of(ballot, Forgotten, PackedWriters.Unpack(Version.Ballot, stackalloc Writer[WritersKept]));

    /// <summary>What a plain put leaves nothing of.</summary>
    private sealed class Rest
    {
        public EntryVersion? Modified { get; set; }
        public long ExpiresAt { get; set; }
        public long LeaseMs { get; set; }
        public bool KeepsPrevious { get; set; }
        public byte[]? Previous { get; set; }

        public long BytesHeld => 90 + (Previous?.Length ?? 0);
    }
}

/// <summary>A record as one replica has it.</summary>
/// <param name="Record">The record.</param>
/// <param name="Heard">
/// Taken by recovery, exchange or repair and not by an Accept: may be the newest, never counts as held (section 3).
/// </param>
internal readonly record struct StoredRecord(Record Record, bool Heard)
{
    /// <summary>Only in the answer to a Read: the value is large, so that of the record only the version is told.</summary>
    public bool Withheld { get; private init; }

    /// <summary>The same, without its value.</summary>
    public StoredRecord WithoutValue() => new(new Record { Version = Record.Version }, Heard) { Withheld = true };

    /// <summary>The key is not held.</summary>
    public static StoredRecord None => new(Record.None, false);
}
