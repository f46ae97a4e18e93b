using System.Text;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class CacheScanTests : IDisposable
{
    private readonly MemoryRecordStore _store = new(shards: 1, members: 1) { AllowsBallotAbovePromise = true };
    private readonly CacheScan _scan = new(new CacheKeys(["cache:"u8.ToArray()], [3]), shards: 1);

    public void Dispose() => _store.Dispose();

    [Fact]
    public void Batch_has_the_cache_entries_in_the_order_of_their_expiration()
    {
        Put("cache:late", expiresAt: 30);
        Put("\0db\03\0any", expiresAt: 20);
        Put("\0db\01\0cache:early", expiresAt: 10);
        Put("session", expiresAt: 1);
        Put("\0db\02\0any", expiresAt: 1);
        Put("cache:permanent", expiresAt: 0);

        Assert.Equal(["\0db\01\0cache:early", "\0db\03\0any", "cache:late"], TakeBatch(long.MaxValue));
        Assert.True(_scan.IsAtEnd);
    }

    [Fact]
    public void Batch_omits_invalidations_and_named_locks()
    {
        Put("cache:removed", expiresAt: 1, value: [2]);
        Put("cache:__MSFT_HCT__tag", expiresAt: 1);
        Put(Encoding.UTF8.GetString(LockNames.ToKey("\0db\03\0cache:lock"u8)), expiresAt: 1);
        Put("cache:/search?q=__MSFT_HCT__", expiresAt: 1, new byte[1000]);

        Assert.Equal(["cache:/search?q=__MSFT_HCT__"], TakeBatch(long.MaxValue));
    }

    [Fact]
    public void Next_batch_resumes_after_a_batch_that_reached_the_wanted_size()
    {
        Put("cache:a", expiresAt: 1);
        Put("cache:b", expiresAt: 2);

        Assert.Equal(["cache:a"], TakeBatch(wantedBytes: 1));
        Assert.False(_scan.IsAtEnd);
        Assert.Equal(["cache:b"], TakeBatch(wantedBytes: 1));
    }

    [Fact]
    public void Estimate_covers_only_the_cache_entries()
    {
        for (var i = 0; i < 1000; i++)
        {
            Put($"cache:{i}", expiresAt: i + 1, new byte[10_000]);
            Put($"session:{i}", expiresAt: i + 1, new byte[10_000]);
        }

        while (!_scan.IsAtEnd)
            _scan.MeasurePage(_store);

        Assert.InRange(_scan.EstimatedBytes, 10_000_000, 10_500_000);
    }

    private string[] TakeBatch(long wantedBytes) =>
        [.. _scan.TakeBatch(_store, wantedBytes).Select(entry => Encoding.UTF8.GetString(entry.Key.Span))];

    private void Put(string key, long expiresAt, byte[]? value = null)
    {
        var version = new RecordVersion(new Ballot(1, 1, 0, 1), 1);
        var record = new Record
        {
            Version = version,
            Modified = version,
            Value = value ?? [0, 0],
            ExpiresAt = expiresAt,
        };
        _store.Replace(0, new Key(Encoding.UTF8.GetBytes(key)), default, new StoredRecord(record, false));
    }
}
