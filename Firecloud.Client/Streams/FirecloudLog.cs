using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Firecloud.Client.Streams;
using Firecloud.Protocol.Model;
using static Firecloud.Client.Json.JsonValues;

namespace Firecloud.Client;

/// <summary>
/// A durable, ordered log, as returned by <see cref="IFirecloudClient.GetLog"/>. Each reader receives every entry once and in
/// order, and can continue from a saved position. The log is a Redis stream. All members are thread-safe.
/// </summary>
/// <typeparam name="T">The type of the values.</typeparam>
public sealed class FirecloudLog<T>
{
    private readonly DurableLog _log;
    private readonly StreamCodec<T> _codec;

    internal FirecloudLog(DurableLog log, StreamCodec<T> codec)
    {
        _log = log;
        _codec = codec;
    }

    /// <summary>Returns a view of this log whose values are JSON of one type.</summary>
    public FirecloudLog<TValue> As<TValue>(JsonTypeInfo<TValue> type) => new(_log, StreamCodec.ForJson(type));

    /// <summary>Returns a view of this log whose values are JSON of one type. The default options are the web defaults.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public FirecloudLog<TValue> As<TValue>(JsonSerializerOptions? options = null) => As(GetTypeInfo<TValue>(options));

    /// <summary>Appends an entry. Use <see cref="ITransaction.Append"/> to append it together with other writes.</summary>
    /// <param name="value">The value of the entry.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The position of the new entry.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    public async Task<string> AppendAsync(T value, CancellationToken cancellationToken = default) =>
        (await CreateAppend(value).RunAsync(_log.Store, cancellationToken).ConfigureAwait(false)).Format(_log.Key);

    /// <summary>
    /// Reads the entries after a position, and then waits for new ones until it is cancelled. The reader outlasts an outage of
    /// the cluster.
    /// </summary>
    /// <param name="after">The position of the last entry that has been processed, or null to start at the oldest entry.</param>
    /// <param name="cancellationToken">A token that stops the reader.</param>
    /// <exception cref="ArgumentException">The position is malformed or belongs to another log.</exception>
    /// <exception cref="LogTrimmedException">An entry after the position is no longer in the log.</exception>
    /// <exception cref="FirecloudRefusedException">The key is not a stream, or the client may not read it.</exception>
    public IAsyncEnumerable<LogEntry<T>> ReadAsync(string? after = null, CancellationToken cancellationToken = default) =>
        _log.ReadAsync(StreamPosition.Parse(after, _log.Key), cancellationToken).Select(ToEntry);

    /// <summary>Reads the next entries after a position without waiting. Only an empty page marks the end of the log.</summary>
    /// <param name="after">The position of the last entry that has been processed, or null to start at the oldest entry.</param>
    /// <param name="limit">The maximum number of entries. A page also ends at 1,024 entries or about 128 KiB.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <exception cref="ArgumentException">The position is not one of this log, or the limit is less than 1.</exception>
    /// <exception cref="LogTrimmedException">An entry after the position is no longer in the log.</exception>
    /// <exception cref="FirecloudRefusedException">The log could not be read.</exception>
    public async Task<IReadOnlyList<LogEntry<T>>> GetPageAsync(
        string? after,
        int limit,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(limit, 1);
        var page = await _log.ReadPageAsync(StreamPosition.Parse(after, _log.Key), limit, cancellationToken)
            .ConfigureAwait(false);
        return Array.ConvertAll(page.Entries, ToEntry);
    }

    /// <summary>Returns the position at the end of the log, from which a reader receives only the later entries.</summary>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <exception cref="FirecloudRefusedException">The log could not be read.</exception>
    public async Task<string> GetEndAsync(CancellationToken cancellationToken = default) =>
        (await _log.GetEndAsync(cancellationToken).ConfigureAwait(false)).Format(_log.Key);

    internal StreamAppend CreateAppend(T value) => _log.CreateAppend(_codec.Encode(value));

    private LogEntry<T> ToEntry((StreamPosition Position, byte[] Value) entry) =>
        new(_log.Key, entry.Position, entry.Value, _codec.DecodeLater(entry.Value));
}

/// <summary>An entry of a <see cref="FirecloudLog{T}"/>.</summary>
/// <typeparam name="T">The type of the value.</typeparam>
public sealed class LogEntry<T>
{
    private readonly Key _log;
    private readonly StreamPosition _position;
    private readonly Func<T> _value;

    internal LogEntry(Key log, StreamPosition position, byte[] rawValue, Func<T> value)
    {
        _log = log;
        _position = position;
        _value = value;
        RawValue = rawValue;
    }

    /// <summary>Gets the value.</summary>
    /// <exception cref="JsonException">The value is not valid for the type. The reader can still continue.</exception>
    public T Value => _value();

    /// <summary>Gets the stored bytes of the value, even if they are not valid for the type.</summary>
    public StoreValue RawValue { get; }

    /// <summary>Gets the position from which any reader can continue after this entry, even after a restart.</summary>
    public string Position => _position.Format(_log);

    /// <summary>Gets the cluster's time of the append.</summary>
    public DateTimeOffset AppendedAt => StreamCodec.GetTime(_position.Id);
}

/// <summary>The retention of a log. Each append removes the oldest entries that exceed a limit.</summary>
public sealed record LogOptions
{
    /// <summary>Gets the number of entries to keep, or null for no limit.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is less than 1.</exception>
    public long? MaxLength
    {
        get;
        init
        {
            ArgumentOutOfRangeException.ThrowIfLessThan(value ?? 1, 1, nameof(MaxLength));
            field = value;
        }
    }

    /// <summary>Gets the time for which entries are kept, or null for no limit.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is zero or negative.</exception>
    public TimeSpan? MaxAge
    {
        get;
        init
        {
            ArgumentOutOfRangeException.ThrowIfLessThanOrEqual(value ?? TimeSpan.MaxValue, TimeSpan.Zero, nameof(MaxAge));
            field = value;
        }
    }
}

/// <summary>
/// Thrown when a reader cannot receive every entry after its position, because the log has been trimmed, deleted or restored.
/// Reading from the same position fails again.
/// </summary>
/// <param name="message">The description of the missing entries.</param>
public sealed class LogTrimmedException(string message) : Exception(message);
