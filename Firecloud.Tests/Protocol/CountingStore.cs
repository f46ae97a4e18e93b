using System.Reflection;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Tests.Protocol;

/// <summary>A store proxy that counts the keys and records that are read.</summary>
public class CountingStore : DispatchProxy
{
    private IRecordStore _store = null!;

    /// <summary>Gets the number of keys that were listed by Merkle tree leaf.</summary>
    public int ListedKeys { get; private set; }

    /// <summary>Gets the number of records that were read by key.</summary>
    public int Lookups { get; private set; }

    internal IRecordStore Proxy => (IRecordStore)this;

    internal static CountingStore Wrap(IRecordStore store)
    {
        var counting = (CountingStore)Create<IRecordStore, CountingStore>();
        counting._store = store;
        return counting;
    }

    protected override object? Invoke(MethodInfo? targetMethod, object?[]? args)
    {
        var result = targetMethod!.Invoke(_store, args);
        if (result is IReadOnlyList<Key> keys)
            ListedKeys += keys.Count;
        if (result is StoredRecord or RecordMetadata)
            Lookups++;
        return result;
    }
}
