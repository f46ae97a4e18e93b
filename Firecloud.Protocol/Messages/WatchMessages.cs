// Messages of the watch protocol. Nodes poll the change logs of the members, and clients long-poll a node for changed keys (see
// "Watches" in docs/internals/protocol.md).
//
// The encoders are in Wire/. Fields may only be appended, to keep the wire format compatible.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>
/// Requests new entries from a member's change log. The member responds when it has new entries, or after 1.5 s.
/// </summary>
/// <param name="From">The index of the polling member.</param>
/// <param name="Epoch">The epoch of the requester's configuration.</param>
/// <param name="LogId">The ID of the change log that the requester is polling, or 0 in the first request.</param>
/// <param name="After">The log position of the first requested entry.</param>
/// <param name="Nonce">A number that increases with each request of the polling member. The response echoes the number.</param>
/// <param name="RespondImmediately">True if the member must respond immediately, even if it has no new entries.</param>
internal sealed record ChangesRequest(int From, uint Epoch, ulong LogId, long After, ulong Nonce, bool RespondImmediately);

/// <summary>Contains consecutive entries of a member's change log.</summary>
/// <param name="From">The index of the responding member.</param>
/// <param name="Epoch">The epoch of the responder's configuration.</param>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="LogId">The random ID of the change log, which changes whenever the member restarts.</param>
/// <param name="AgeMs">The time since the change log was created, in milliseconds.</param>
/// <param name="After">
/// The log position of the first returned entry. The position differs from the requested one if the log no longer contains the
/// requested entry.
/// </param>
/// <param name="Changes">The entries, in log order.</param>
/// <param name="IsCaughtUp">True if the log had no further entries when the response was sent.</param>
internal sealed record ChangesResponse(
    int From,
    uint Epoch,
    ulong Nonce,
    ulong LogId,
    long AgeMs,
    long After,
    IReadOnlyList<Change> Changes,
    bool IsCaughtUp
);

/// <summary>A change log entry for a write that one member has stored. The write has not necessarily been chosen.</summary>
/// <param name="Key">The key that was written.</param>
/// <param name="Version">The record's version.</param>
internal readonly record struct Change(Key Key, RecordVersion Version)
{
    /// <summary>Gets a value indicating whether the record has replaced a value that had expired.</summary>
    public bool ReplacesExpiredValue { get; init; }

    /// <summary>
    /// Gets a value indicating whether the record is known to have a value. The value is false for a deletion, for a lock whose
    /// transaction may delete the key, and for every entry of a member with protocol version 11.
    /// </summary>
    public bool HasValue { get; init; }

    /// <summary>Gets a value indicating whether the record may have removed a value.</summary>
    public bool MayRemoveValue => !HasValue || ReplacesExpiredValue;
}

/// <summary>
/// A long-poll request for changes to the keys with a prefix. The node responds when a key has changed, or after two seconds. The
/// node keeps no state per client.
/// </summary>
/// <param name="Prefix">The prefix of the watched keys, or an empty array to watch all keys.</param>
/// <param name="Channel">The ID of the node's change buffer from the previous response, or 0 in the first request.</param>
/// <param name="After">The <see cref="WatchResponse.UpTo"/> value of the previous response.</param>
/// <param name="Token">The latest resume token that the caller received from any node, or null for a new watch.</param>
internal sealed record WatchRequest(byte[] Prefix, ulong Channel, long After, WatchToken? Token)
{
    /// <summary>The maximum number of prefixes in a <see cref="Filter"/>.</summary>
    public const int MaxFilterPrefixes = 64;

    /// <summary>
    /// Gets additional key prefixes. A key must match at least one of them, as well as <see cref="Prefix"/>. The node neither
    /// reads nor reports other keys for this watch. An empty list excludes no keys.
    /// </summary>
    public byte[][] Filter { get; init; } = [];

    /// <summary>
    /// Gets a value indicating whether only the key that equals the prefix is watched. If true, longer keys are not reported.
    /// </summary>
    public bool IsExactKey { get; init; }

    /// <summary>Gets a value indicating whether the prefix selects names in every database, not only in database 0.</summary>
    public bool InAllDatabases { get; init; }

    /// <summary>
    /// Gets the time by which the node may extend the two seconds, in milliseconds. Send a value only to the node that has
    /// offered it in <see cref="WatchResponse.ExtraWaitMs"/>, because a node with protocol version 11 drops such a request.
    /// </summary>
    public int ExtraWaitMs { get; init; }
}

/// <summary>Contains the changes to the watched keys since the previous request.</summary>
/// <param name="Channel">The ID of the node's change buffer for this watch, to send in the next request.</param>
/// <param name="UpTo">The position to send as <see cref="WatchRequest.After"/> in the next request.</param>
/// <param name="Token">
/// A resume token that covers all changes reported so far, or null if the previous token remains the latest one.
/// </param>
/// <param name="IsNewChannel">
/// True if the node could not continue from the requested position in its change buffer, so changes may have been skipped.
/// <paramref name="Missed"/> then lists the keys that may have changed in the meantime.
/// </param>
/// <param name="Missed">
/// The keys that may have changed since the request's resume token was issued. The client must read these keys again. Null means
/// that any key may have changed.
/// </param>
/// <param name="States">The latest state of each changed key, in the order in which the node observed the changes.</param>
internal sealed record WatchResponse(
    ulong Channel,
    long UpTo,
    WatchToken? Token,
    bool IsNewChannel,
    IReadOnlyList<Key>? Missed,
    IReadOnlyList<WatchedState> States
)
{
    /// <summary>
    /// Gets a hash of the watched shards that the node's cell serves, with which the client detects shard moves. It is 0 if the
    /// cell serves all watched shards and none has ever moved.
    /// </summary>
    public ulong Fingerprint { get; init; }

    /// <summary>
    /// Gets the number of keys at the start of <see cref="Missed"/> that have not been deleted since the resume token. If such a
    /// key has no record, its first write is still in flight.
    /// </summary>
    public int UndeletedCount { get; init; }

    /// <summary>Gets the <see cref="WatchRequest.ExtraWaitMs"/> that a node with many watches wants in the next request.</summary>
    public int ExtraWaitMs { get; init; }
}

/// <summary>The state of a watched key at some point after a change.</summary>
/// <param name="Key">The key that changed.</param>
/// <param name="Version">The version of the value or of the deletion, or none if the version is no longer known.</param>
/// <param name="Exists">True if the key has a value.</param>
/// <param name="Value">The value, or null if the key has no value or the value is too large and must be read separately.</param>
/// <param name="ExpiresAt">The expiration time of the value in Unix milliseconds, or 0 if the value never expires.</param>
internal readonly record struct WatchedState(Key Key, RecordVersion Version, bool Exists, byte[]? Value, long ExpiresAt)
{
    /// <summary>
    /// The maximum size of a value that is included in a notification, in bytes. The client must read larger values separately.
    /// </summary>
    public const int MaxInlineValueBytes = 4096;

    /// <summary>Gets the data type of the value, which is known even if the value must be read separately.</summary>
    public ValueKind ValueKind { get; init; }

    /// <summary>Gets a value indicating whether the key has no value because its value expired.</summary>
    public bool HasExpired { get; init; }

    /// <summary>Gets the number of expirations of the key that preceded this state, and that no other state reports.</summary>
    public int SkippedExpirations { get; init; }

    /// <summary>Gets a value indicating whether the value was evicted.</summary>
    public bool IsEvicted { get; init; }

    /// <summary>Gets the approximate memory usage of this instance, including its key and value, in bytes.</summary>
    public long SizeInBytes => 200 + Key.Length + (Value?.Length ?? 0);
}

/// <summary>
/// A resume token that records how far a watcher has processed the change log of each member. Any node accepts the token.
/// </summary>
/// <param name="Positions">The log positions, with at most one entry per member.</param>
internal sealed record WatchToken(IReadOnlyList<LogPosition> Positions);

/// <summary>The part of a resume token that belongs to one cell.</summary>
/// <param name="Cell">The number of the cell.</param>
/// <param name="Fingerprint">The <see cref="WatchResponse.Fingerprint"/> for which the token is valid.</param>
/// <param name="Token">The positions in the change logs of the cell's members.</param>
internal readonly record struct CellToken(int Cell, ulong Fingerprint, WatchToken Token);

/// <summary>A position in a member's change log.</summary>
/// <param name="Member">The index of the member that owns the log.</param>
/// <param name="LogId">The random ID of the log.</param>
/// <param name="Next">The position of the first entry that has not been processed.</param>
internal readonly record struct LogPosition(int Member, ulong LogId, long Next);
