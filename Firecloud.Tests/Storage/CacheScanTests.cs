using System.Text;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Space;
using Firecloud.Storage;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class CacheScanTests : IDisposable
{
    private readonly MemoryRecordStore _store = new(shards: 1, members: 1) { AllowsBallotAbovePromise = true };
    private readonly RecencyTable _recency;
    private CacheScan _scan;

    public CacheScanTests()
    {
        var caches = new CacheKeys(["cache:"u8.ToArray()], [3]);
        _recency = new RecencyTable(caches);
        _scan = new CacheScan(caches, _recency, shards: 1);
    }

    public void Dispose() => _store.Dispose();

    [Fact]
    public void Eviction_batch_contains_only_cache_entries_that_have_an_expiration()
    {
        Put("cache:late", expiresAt: 30);
        Put("\0db\03\0any", expiresAt: 20);
        Put("\0db\01\0cache:early", expiresAt: 10);
        Put("session", expiresAt: 1);
        Put("\0db\02\0any", expiresAt: 1);
        Put("cache:permanent", expiresAt: 0);
        Assert.Empty(RunPass());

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
        Assert.Empty(RunPass());

        Assert.Equal(["cache:/search?q=__MSFT_HCT__"], TakeBatch(long.MaxValue));
    }

    [Fact]
    public void Next_batch_resumes_after_a_batch_that_reached_the_wanted_size()
    {
        Put("cache:a", expiresAt: 1);
        Put("cache:b", expiresAt: 2);
        Assert.Empty(RunPass());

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

        RunPass();

        Assert.InRange(_scan.RetainedBytes, 10_000_000, 10_500_000);
    }

    [Fact]
    public void Scan_pass_selects_roughly_the_least_recently_used_20_percent_regardless_of_expiration_time()
    {
        for (var i = 0; i < 5000; i++)
        {
            Put($"cache:{i}", expiresAt: 5000 - i);
            _recency.OnRequest(new Key($"cache:{i}"), nowMs: i);
        }
        Assert.Empty(RunPass());
        _recency.OnRequest(new Key("cache:0"), nowMs: 5000);

        var selected = RunPass().ConvertAll(key => int.Parse(key["cache:".Length..], null));

        Assert.InRange(selected.Count, 900, 1100);
        Assert.All(selected, number => Assert.InRange(number, 1, 1100));
    }

    [Fact]
    public void Scan_selects_newer_entries_when_the_oldest_entries_cannot_be_evicted()
    {
        for (var i = 0; i < 100; i++)
            Put($"cache:__MSFT_HCT__{i}", expiresAt: 1);
        Put("cache:page", expiresAt: 1);
        _recency.OnRequest(new Key("cache:page"), nowMs: 1);

        Assert.Equal(["cache:page"], [.. RunPass(), .. RunPass(), .. RunPass()]);
    }

    [Fact]
    public void Key_without_an_expiration_is_selected_only_in_a_cache_that_needs_none()
    {
        UseAllKeys(new CacheKeys(["rails:"u8.ToArray()], [4]));
        string[] entries = ["\0db\01\0rails:page", "\0db\04\0any", "cache:expiring", "rails:expiring", "rails:page"];
        string[] others = ["cache:permanent", "rails", "session", "session:expiring", "\0db\03\0any", "\0db\05\0any"];
        foreach (var key in entries.Concat(others))
            Put(key, expiresAt: key.EndsWith("expiring", StringComparison.Ordinal) ? 1 : 0);
        Assert.Empty(RunPass());

        Assert.Equal(entries, RunPass().Order(StringComparer.Ordinal));
    }

    [Fact]
    public void Database_that_needs_no_expiration_keeps_its_locks_its_invalidations_and_the_internal_keys()
    {
        UseAllKeys(new CacheKeys([], [0]));
        Put(Encoding.UTF8.GetString(LockNames.ToKey("lock"u8)), expiresAt: 1);
        Put("\0firecloud\0internal", expiresAt: 0);
        Put("__MSFT_HCT__tag", expiresAt: 0);
        Put("\0db\01\0other", expiresAt: 0);
        Put("page", expiresAt: 0);
        Assert.Empty(RunPass());

        Assert.Equal(["page"], RunPass());
    }

    [Theory, InlineData(1), InlineData(long.MaxValue)]
    public void Scan_of_all_keys_selects_each_entry_once_and_estimates_only_the_entries(long wantedBytes)
    {
        UseAllKeys(new CacheKeys(["rails:"u8.ToArray()], []));
        var value = new byte[10_000];
        string[] entries = [.. Enumerable.Range(1000, 1500).Select(i => $"rails:{i}")];
        foreach (var key in entries)
        {
            Put(key, expiresAt: 0, value);
            Put($"cache:{key}", expiresAt: 0, value);
        }
        Assert.Empty(RunPass());
        Assert.InRange(_scan.RetainedBytes, 10_000_000, 20_000_000);

        Assert.Equal(entries, RunPass(wantedBytes).Order(StringComparer.Ordinal));
    }

    private void UseAllKeys(CacheKeys allKeys) =>
        _scan = new CacheScan(new CacheKeys(["cache:"u8.ToArray()], [3]) { AllKeys = allKeys }, _recency, shards: 1);

    private List<string> RunPass(long wantedBytes = long.MaxValue)
    {
        List<string> keys = [];
        do keys.AddRange(TakeBatch(wantedBytes));
        while (!_scan.IsAtEnd);
        return keys;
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
