using System.Diagnostics;
using System.Runtime.CompilerServices;
using Firecloud.Client.Calls;
using Firecloud.Client.Entries;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Keys;

/// <summary>Implements the methods that read the elements of a collection.</summary>
internal static class CollectionReads
{
    public static async Task<StoreValue?> GetFieldAsync(StoreOperations store, StoreKey key, byte[] name, CancellationToken token)
    {
        var startedAt = Stopwatch.GetTimestamp();
        var state = await store.CallAsync(key, ClientOperations.Get, result => result, token).ConfigureAwait(false);
        RequireHash(state);
        if (!ValueKinds.IsTree(state.ValueKind))
            return Hashes.GetField(name, state.Value);
        var reader = new CollectionReader(
            store.WithTimeout(store.Timeout - Stopwatch.GetElapsedTime(startedAt)),
            key,
            state,
            token
        );
        var field = await reader.FindAsync(ValueKind.Hash, name).ConfigureAwait(false);
        RequireHash(reader.State);
        return field is { } found ? new StoreValue(found.Value.AsSpan().ToArray()) : default(StoreValue?);
    }

    public static async Task<IReadOnlyDictionary<StoreKey, StoreValue>> GetFieldsAsync(
        StoreOperations store,
        StoreKey key,
        CancellationToken token
    )
    {
        var state = await store.CallAsync(key, ClientOperations.Get, result => result, token).ConfigureAwait(false);
        RequireHash(state);
        if (!ValueKinds.IsTree(state.ValueKind))
            return Hashes.GetAllFields(state.Value);
        var reader = new CollectionReader(store, key, state, token);
        var fields = await reader.ReadAllAsync().ConfigureAwait(false);
        RequireHash(reader.State);
        var all = new Dictionary<StoreKey, StoreValue>(fields.Count);
        foreach (var field in fields)
            all[field.Name.AsSpan().ToArray()] = field.Value.AsSpan().ToArray();
        return all;
    }

    public static async IAsyncEnumerable<CollectionElement> GetElementsAsync(
        StoreOperations store,
        StoreKey key,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        var reader = await CollectionReader.OpenAsync(store, key, token).ConfigureAwait(false);
        var type = ValueKinds.ToType(reader.State.ValueKind);
        if (reader.State.Value is null)
            yield break;
        if (type == ValueKind.String)
            throw new FirecloudRefusedException(RefusalReason.WrongType, "The key's value is a string. Read it with GetAsync.");
        await foreach (var chunk in reader.ReadChunksAsync().ConfigureAwait(false))
        {
            foreach (var element in chunk.Elements)
                yield return CollectionElement.From(type, element);
        }
    }

    /// <summary>Returns an entry that contains all elements of a collection. A list or a stream becomes a JSON string.</summary>
    public static async Task<Entry?> GetWholeEntryAsync(StoreOperations store, StoreKey key, CancellationToken token)
    {
        var reader = await CollectionReader.OpenAsync(store, key, token).ConfigureAwait(false);
        var elements = await reader.ReadAllAsync().ConfigureAwait(false);
        var entry = ResultConverter.ToEntry(reader.State);
        var type = ValueKinds.ToType(reader.State.ValueKind);
        if (entry is not { IsSummary: true })
            return entry;
        return type is ValueKind.List or ValueKind.Stream
            ? new Entry(ValueFormat.ToDisplayBytes(type, elements), entry.Version)
            : new Entry(CollectionValue.Encode(type, elements.ToArray()), entry.Version) { ValueKind = type };
    }

    private static void RequireHash(in OperationResult state)
    {
        if (state.Value is not null && ValueKinds.ToType(state.ValueKind) != ValueKind.Hash)
            throw new FirecloudRefusedException(RefusalReason.WrongType, "The key's value is not a hash. Read it with GetAsync.");
    }
}
