using System.Globalization;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

public sealed partial class FirecloudClient
{
    /// <inheritdoc/>
    public async Task<StoreValue?> HashGetAsync(StoreKey key, StoreKey field, CancellationToken cancellationToken = default)
    {
        var entry = await GetAsync(key, cancellationToken).ConfigureAwait(false);
        var fields = ReadFields(entry);
        return fields.Find(field.Bytes) ? new StoreValue(fields.Value.ToArray()) : default(StoreValue?);
    }

    /// <inheritdoc/>
    public async Task<IReadOnlyDictionary<StoreKey, StoreValue>> HashGetAllAsync(
        StoreKey key,
        CancellationToken cancellationToken = default
    )
    {
        var entry = await GetAsync(key, cancellationToken).ConfigureAwait(false);
        var all = new Dictionary<StoreKey, StoreValue>();
        for (var fields = ReadFields(entry); fields.MoveNext(); )
            all[fields.Name.ToArray()] = fields.Value.ToArray();
        return all;
    }

    /// <inheritdoc/>
    public Task<bool> HashSetAsync(StoreKey key, StoreKey field, StoreValue value, CancellationToken cancellationToken = default) =>
        CallAsync(key, CreateFieldChange(UpdateChange.HashSet, field, value), r => r.Number > 0, cancellationToken);

    /// <inheritdoc/>
    public Task<int> HashSetAsync(
        StoreKey key,
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> fields,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, ClientOperations.CreateHashChange(UpdateChange.HashSet, fields), r => (int)r.Number, cancellationToken);

    /// <inheritdoc/>
    public Task<bool> HashDeleteAsync(StoreKey key, StoreKey field, CancellationToken cancellationToken = default) =>
        CallAsync(key, CreateFieldChange(UpdateChange.HashRemove, field, ""), ResultConverter.IsApplied, cancellationToken);

    /// <inheritdoc/>
    public Task<long> HashIncrementAsync(StoreKey key, StoreKey field, long delta = 1, CancellationToken cancellationToken = default)
    {
        var add = CreateFieldChange(UpdateChange.HashAdd, field, delta.ToString(CultureInfo.InvariantCulture));
        return CallAsync(key, add, r => r.Number, cancellationToken);
    }

    private static Operation CreateFieldChange(UpdateChange change, StoreKey field, StoreValue value) =>
        ClientOperations.CreateHashChange(change, [new(field, value)]);

    private static HashFields ReadFields(Entry? entry) =>
        entry is null ? new HashFields([])
        : entry.IsHash ? new HashFields(entry.Value.Span)
        : throw new FirecloudRefusedException(RefusalReason.WrongType, "The key's value is not a hash. Read it with GetAsync.");
}
