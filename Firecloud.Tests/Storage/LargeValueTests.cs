using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

/// <summary>Tests the values that a store on disk keeps in chunks, and the migration from the format without them.</summary>
public sealed class LargeValueTests : IDisposable
{
    private const int ChunkBytes = 32 << 10;

    private static readonly Key Key = new("large");

    private readonly StoreFixture _fixture = new();
    private readonly byte[] _value = new byte[500_000];
    private ulong _sequence;

    public LargeValueTests() => new Random(1).NextBytes(_value);

    public void Dispose() => _fixture.Dispose();

    [Theory]
    [InlineData("expiration", 4000)]
    [InlineData("edit", ChunkBytes + 4000)]
    [InlineData("append", ChunkBytes + 4000)]
    public async Task Small_change_writes_only_the_affected_chunk(string change, int maxBytes)
    {
        using var store = _fixture.Open();
        await PutAsync(store, _value);
        byte[] changed = change == "append" ? [.. _value, 1] : [.. _value];
        changed[100_000] ^= change == "edit" ? (byte)1 : (byte)0;
        var before = GetLogBytes();

        var record = await PutAsync(store, changed, expiresAt: 5);

        Assert.InRange(GetLogBytes() - before, 1, maxBytes);
        StoreFixture.AssertSame(new StoredRecord(record, IsUnaccepted: false), ReadFromDisk(store));
    }

    [Fact]
    public async Task Listing_does_not_read_a_large_value_and_its_metadata_matches_the_whole_record()
    {
        Record record;
        using (var store = _fixture.Open())
            record = await PutAsync(store, _value, expiresAt: 5);
        _fixture.ModifyDatabase(db => db.Remove(RocksLayout.ValueKey(Key.Span, 3)));

        using var reopened = _fixture.Open();

        var listed = Assert.Single(reopened.GetRange(KeyInterval.All, isReverse: false, 10, RecordParts.Header)).Stored;
        Assert.Equal((_value.Length, 5), (listed.UnreadBytes, listed.Record.ExpiresAt));
        Assert.Equal(RecordMetadata.From(Key, new(record, false)), reopened.GetMetadata(StoreFixture.ShardOf(Key), Key));
        Assert.Throws<StoreCorruptedException>(() => reopened.Get(StoreFixture.ShardOf(Key), Key));
    }

    [Theory]
    [InlineData(ChunkBytes + 1, 2)]
    [InlineData(ChunkBytes, 1)]
    [InlineData(RocksTuning.MinBlobBytes, 1)]
    [InlineData(RocksTuning.MinBlobBytes - 1, 0)]
    [InlineData(null, 0)]
    public async Task Shorter_value_leaves_no_chunk_of_the_previous_one(int? length, int chunks)
    {
        using (var store = _fixture.Open())
        {
            await PutAsync(store, _value);
            var value = length is { } bytes ? _value[..bytes] : null;
            await PutAsync(store, value);
            Assert.Equal(value, ReadFromDisk(store).Record.Value);
        }

        _fixture.ModifyDatabase(db =>
            Assert.Equal(chunks, Enumerable.Range(0, 20).Count(chunk => db.HasKey(RocksLayout.ValueKey(Key.Span, chunk))))
        );
    }

    [Fact]
    public async Task Snapshot_keeps_the_chunks_that_a_later_write_replaces()
    {
        using var store = _fixture.Open();
        await PutAsync(store, _value);
        await PutAsync(store, [1], key: new Key("other"));
        using var snapshot = store.CreateSnapshot();

        await PutAsync(store, _value[1..]);

        Assert.Equal(_value, snapshot.GetRange(KeyInterval.All, 1).Single().Stored.Record.Value);
    }

    // Each case is the state after a kill at another step of the migration.
    [Theory]
    [InlineData("format-13")]
    [InlineData("format-13", "format-14")]
    [InlineData("format-14")]
    public async Task Store_of_format_13_opens_and_moves_a_large_value_into_chunks_with_its_next_write(params string[] markers)
    {
        Record record;
        using (var store = _fixture.Open())
            record = await PutAsync(store, _value);
        ConvertToFormat13(record, markers);

        using (var store = _fixture.Open())
        {
            Assert.Equal(_value, ReadFromDisk(store).Record.Value);
            Assert.Equal(["format-14"], _fixture.Files("format-*").Select(Path.GetFileName));
            await PutAsync(store, _value, expiresAt: 5);
            Assert.Equal(_value, ReadFromDisk(store).Record.Value);
        }

        _fixture.ModifyDatabase(db =>
        {
            Assert.True(db.HasKey(RocksLayout.ValueKey(Key.Span, 0)));
            Assert.Equal(14, db.Get(RocksLayout.KeyOf(RocksTable.Header))[RocksLayout.ChecksumLength]);
        });
    }

    private static StoredRecord ReadFromDisk(RocksRecordStore store) =>
        store.GetRange(KeyInterval.All, isReverse: false, 1).Single().Stored;

    private void ConvertToFormat13(Record record, string[] markers)
    {
        _fixture.ModifyDatabase(db =>
        {
            var (recordKey, row) = (RocksLayout.RecordKey(Key.Span), new ByteWriter(Votes.MaxMembers, 0));
            RecordCodec.Write(row, new StoredRecord(record, IsUnaccepted: false));
            db.Put(recordKey, RocksLayout.AddChecksum(recordKey, row));
            for (var chunk = 0; chunk < SeparateValue.CountChunks(_value.Length); chunk++)
                db.Remove(RocksLayout.ValueKey(Key.Span, chunk));
            var headerKey = RocksLayout.KeyOf(RocksTable.Header);
            var header = RocksLayout.ReadHeader(RocksLayout.VerifyChecksum(headerKey, db.Get(headerKey)));
            db.Put(headerKey, RocksLayout.AddChecksum(headerKey, RocksLayout.Header(header with { Format = 13 })));
        });
        File.Delete(_fixture.Files("format-*").Single());
        foreach (var marker in markers)
            File.WriteAllText(Path.Combine(_fixture.DataDirectory, marker), "");
    }

    private long GetLogBytes() => _fixture.Files("*.log").Sum(file => new FileInfo(file).Length);

    private async Task<Record> PutAsync(RocksRecordStore store, byte[]? value, long expiresAt = 0, Key? key = null)
    {
        var record = new Record
        {
            Version = Make.Version(1, ++_sequence),
            Value = value,
            ExpiresAt = expiresAt,
        };
        StoreFixture.Put(store, key ?? Key, record);
        await store.SyncAsync();
        return record;
    }
}
