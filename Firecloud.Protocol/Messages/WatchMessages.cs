// WatchMessages.cs - who watches keys, and where the news comes from (protocol.md section 12). Plain data; Wire/ turns it into
// bytes. Append only.
namespace Firecloud.Protocol;

/// <summary>Asks a member which keys it has accepted writes of. It answers when there are some, or after 1.5 s.</summary>
/// <param name="From">The member that follows.</param>
/// <param name="Epoch">The epoch of its configuration.</param>
/// <param name="Log">The log that it follows; 0 where it begins.</param>
/// <param name="After">Entries from this place on are wanted.</param>
/// <param name="Nonce">Grows with every question of that member; the answer carries it back.</param>
/// <param name="AtOnce">Answer now, even if there are none.</param>
internal sealed record ChangesQuestion(int From, uint Epoch, ulong Log, long After, ulong Nonce, bool AtOnce);

/// <summary>A piece of a member's log.</summary>
/// <param name="From">The member.</param>
/// <param name="Epoch">Its configuration's epoch.</param>
/// <param name="Nonce">From the question.</param>
/// <param name="Log">The log's random number: another one after each start.</param>
/// <param name="AgeMs">For how long it has been kept.</param>
/// <param name="After">The place of the first entry. Another one than was asked for where that is not kept any more.</param>
/// <param name="Changes">The entries, in order.</param>
/// <param name="IsAll">There were no more when it was sent.</param>
internal sealed record ChangesAnswer(
    int From,
    uint Epoch,
    ulong Nonce,
    ulong Log,
    long AgeMs,
    long After,
    IReadOnlyList<Change> Changes,
    bool IsAll
);

/// <summary>A write that one member has accepted: it may be chosen or not.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">The record's version.</param>
internal readonly record struct Change(Key Key, EntryVersion Version);

/// <summary>
/// Asks a node what has changed among the keys with a prefix. It answers when something has, or after two seconds. Nothing is
/// kept at the node of who asks.
/// </summary>
/// <param name="Prefix">With which the keys begin; empty for all.</param>
/// <param name="Channel">From the answer before; 0 at the beginning, and at another node.</param>
/// <param name="After">From the answer before.</param>
/// <param name="Token">How far the caller knows everything, from whichever node; null where it begins.</param>
internal sealed record WatchQuestion(byte[] Prefix, ulong Channel, long After, WatchToken? Token)
{
    /// <summary>The prefix is the one key that is watched: longer ones are not told.</summary>
    public bool IsOneKey { get; init; }
}

/// <summary>What has changed.</summary>
/// <param name="Channel">Where to go on.</param>
/// <param name="UpTo">Where to go on: the next question's After.</param>
/// <param name="Token">Every state up to here was told; null where that can't be said yet, so that the last token still holds.</param>
/// <param name="Begins">
/// What the question named is not kept here. States are told from here on; what was before, only <paramref name="Missed"/> says.
/// </param>
/// <param name="Missed">Keys to be read again: they may have changed since the question's token. Null: any may have.</param>
/// <param name="States">The newest state of each key that has changed, in the order in which they were learnt.</param>
internal sealed record WatchAnswer(
    ulong Channel,
    long UpTo,
    WatchToken? Token,
    bool Begins,
    IReadOnlyList<Key>? Missed,
    IReadOnlyList<WatchedState> States
);

/// <summary>A key as it was at some moment after its change.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">Of the value, or of what removed it; none where that is not known any more.</param>
/// <param name="IsThere">It has a value.</param>
/// <param name="Value">The value; null where there is none, or it is long and has to be read.</param>
/// <param name="ExpiresAt">When it expires, in milliseconds since 1970; 0 is never.</param>
internal readonly record struct WatchedState(Key Key, EntryVersion Version, bool IsThere, byte[]? Value, long ExpiresAt)
{
    /// <summary>Bytes of a value that is told; a longer one has to be read.</summary>
    public const int MostValue = 4096;

    /// <summary>About how many bytes it takes in memory.</summary>
    public long BytesHeld => 200 + Key.Length + (Value?.Length ?? 0);
}

/// <summary>How far somebody knows the members' logs: it can be shown to every node.</summary>
/// <param name="Places">At most one for each member.</param>
internal sealed record WatchToken(IReadOnlyList<LogPlace> Places);

/// <summary>A place in a member's log.</summary>
/// <param name="Member">The member.</param>
/// <param name="Log">The log's number.</param>
/// <param name="Next">The first entry that is not known.</param>
internal readonly record struct LogPlace(int Member, ulong Log, long Next);
