using System.Globalization;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Entries;

/// <summary>Builds the operations that change a hash, and decodes small hashes, which are stored as a single value.</summary>
internal static class Hashes
{
    /// <summary>Creates an operation that changes the given fields of a hash.</summary>
    public static Operation CreateChange(UpdateChange change, IEnumerable<KeyValuePair<StoreKey, StoreValue>> fields)
    {
        ArgumentNullException.ThrowIfNull(fields);
        var encoded = fields.Select(f => (f.Key.Bytes.AsSpan().ToArray(), f.Value.CopyBytes())).ToList();
        return encoded.Count > 0
            ? Operation.FromUpdate(new Update { Change = change }, HashValue.Encode(encoded))
            : throw new ArgumentException("The collection of fields is empty. Specify at least one field.", nameof(fields));
    }

    public static Operation CreateChange(UpdateChange change, StoreKey field, StoreValue value) =>
        CreateChange(change, [new(field, value)]);

    public static Operation CreateIncrement(StoreKey field, long delta) =>
        CreateChange(UpdateChange.HashAdd, field, delta.ToString(CultureInfo.InvariantCulture));

    public static StoreValue? GetField(byte[] name, ReadOnlySpan<byte> hash)
    {
        var fields = new HashFields(hash);
        return fields.Find(name) ? new StoreValue(fields.Value.ToArray()) : default(StoreValue?);
    }

    public static Dictionary<StoreKey, StoreValue> GetAllFields(ReadOnlySpan<byte> hash)
    {
        var all = new Dictionary<StoreKey, StoreValue>();
        for (var fields = new HashFields(hash); fields.MoveNext(); )
            all[fields.Name.ToArray()] = fields.Value.ToArray();
        return all;
    }
}
