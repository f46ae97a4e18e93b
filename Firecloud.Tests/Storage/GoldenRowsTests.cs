// Pins the on-disk bytes of a row from every table, including a record with all optional fields (see
// docs/internals/storage-format.md).
//
// A failure means that the storage format has changed and that data directories written by earlier versions can no longer be
// read. Either revert the change, or assign a new format number and support reading both formats.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class GoldenRowsTests : IDisposable
{
    private const ulong BootId = 0x0807060504030201;

    private static readonly RecordVersion Version = new(new Ballot(1, 300, 2, BootId), 5);
    private static readonly RequestId Id = new(0x1817161514131211, 9);

    private static readonly Record RecordWithAllFields = new()
    {
        Version = Version,
        Modified = Version with { Sequence = 4 },
        Value = [0xAA, 0xBB],
        ExpiresAt = 3,
        RecentRequests =
        [
            new DedupEntry(Id, Version, Outcome.Applied, -2),
            new DedupEntry(Id, new RecordVersion(new Ballot(1, 1, 0, BootId), 7), Outcome.NotANumber, 0),
        ],
        DedupWatermark = Version with { Sequence = 3 },
        KeepsPrevious = true,
        Previous = [0xCC],
    };

    // The expected rows. Each string has four fields: the table prefix, the remaining key bytes, the checksum and the remaining
    // value bytes.
    private static readonly string[] Golden =
    [
        "A 66756C6C 81E529323405D6E6 7F01AC020201020304050607080501AC020201020304050607080402AABB0601CC01AC02020102030405"
            + "06070803028111121314151617180905030311121314151617180901010001020304050607080700",
        "A 6C61746572 4315B33B3AE036C3 2101010001000000000000000201760101000100000000000000010181070000000000000084070200",
        "A 706C61696E 35203731E61143BD 2101010001000000000000000101760101000100000000000000000181070000000000000084070100",
        "A 746F6D6273746F6E65 CECFD29547B3831A 2001AC02020102030405060708050000",
        "D 00000003 C0E590621F57AB35 01AC0202010203040506070805",
        "E 8000000000000003000000022A66756C6C 64FA50DEE975F6DF ",
        "F 0000000108 8AE7A0E8B324B10E A3C68C3B45BFABEC0103",
        "F 000000022A B4C12D41B51F3204 231ECC88F38C33E30103",
        "H  D11862AFE4DFCD22 0E0104040201010101020304050607080200000000000000020203000000000000000400000000000000",
        "J 0000000000 CFE1BF5E07A3B04B 0201DA01ED65DC08E8AE254A01",
        "J 0000000100 DE05611C4A745446 0301535D2F148F3714C95501",
        "K 0000000108706C61696E 2E12A009CF62E424 ",
        "K 00000001136C61746572 88B5FD94A81931E6 ",
        "K 000000022A66756C6C DFB6F46CE79109FF ",
        "K 000000031A746F6D6273746F6E65 4DC69F240D0852DF ",
        "L  9C34792390F5386D 000100C801",
        "N  F3D104897755D1E4 0300000000000000",
        "P 00000001 317C925967382B94 0101000100000000000000",
        "P 00000002 2B2A3545DF898683 01AC02020102030405060708",
        "P 00000003 29CB922287AA2087 01AC02020102030405060708",
        "T 000000031A746F6D6273746F6E65 B53B91E102481245 01AC0202010203040506070805",
        "U  E8089A8F26B0222E 060200DDF7543C8127515A",
    ];

    private readonly StoreFixture _fixture = new() { LeafRows = 2, LeavesPerRow = 2 };

    public void Dispose() => _fixture.Dispose();

    [Fact]
    public async Task Store_writes_rows_that_match_the_golden_bytes()
    {
        using (var store = _fixture.Open())
        {
            store.Identity = new StoreIdentity(BootId)
            {
                ClusterId = 2,
                InitialStoreIds = [3, 4],
                ReplacesLostStore = true,
            };
            store.CrashVector = new CrashVector([0, 1, 0, 200]);
            store.RaisePurgeWatermark(3, Version);
            StoreFixture.Put(store, new Key("full"), RecordWithAllFields, isUnaccepted: true);
            StoreFixture.Put(store, new Key("plain"), StoreFixture.Value(1, "v"));
            StoreFixture.Put(store, new Key("tombstone"), new Record { Version = Version, Modified = Version });
            await store.SyncAsync();
            // The next batch wraps around the ring buffer of Merkle tree updates, so the store moves the overwritten Merkle
            // leaves to individual rows.
            StoreFixture.Put(store, new Key("later"), StoreFixture.Value(2, "v"));
            await store.SyncAsync();
        }
        var rows = new List<string>();
        _fixture.ModifyDatabase(db =>
        {
            using var row = db.NewIterator();
            for (row.SeekToFirst(); row.Valid(); row.Next())
                rows.Add(FormatRow(row.Key(), row.Value()));
        });
        Assert.True(Golden.SequenceEqual(rows), $"The rows have changed to:\n{string.Join('\n', rows)}");
    }

    [Fact]
    public async Task Large_value_and_its_record_match_the_golden_bytes()
    {
        using (var store = _fixture.Open())
        {
            StoreFixture.Put(store, new Key("k"), new Record { Version = Version, Value = new byte[(32 << 10) + 2] });
            await store.SyncAsync();
        }
        string[] rows = ["Ak", "Bk\0\0\0\u0001"];
        string[] golden =
        [
            "0F8BA3B7A8E518C900828002A531471D4CEABCE500DBBFD88DC09DF3A584B2A0A2B7D20B532101AC0202010203040506070805000000",
            "84B2A0A2B7D20B530000",
        ];
        _fixture.ModifyDatabase(db => Assert.Equal(golden, rows.Select(row => Convert.ToHexString(db.Get(Make.Bytes(row))))));
    }

    [Fact]
    public async Task Stored_B_tree_page_counters_match_the_golden_bytes()
    {
        using (var store = _fixture.Open())
        {
            var root = new TreeRoot(1, [new TreeChild { PageCount = 1 }]).Encode();
            StoreFixture.Put(store, PageKeys.Create(new Key("a"), 1, 1), StoreFixture.Value(1, "v"));
            StoreFixture.Put(
                store,
                new Key("b"),
                new Record
                {
                    Version = Version,
                    Value = root,
                    ValueKind = ValueKind.List,
                }
            );
            await store.SyncAsync();
        }
        string[] rows = ["Ga", "Mb", "V"];
        _fixture.ModifyDatabase(db =>
            Assert.Equal(["02", "01", "0202"], rows.Select(row => Convert.ToHexString(db.Get(Make.Bytes(row))[8..])))
        );
    }

    [Fact]
    public void Locked_record_matches_the_golden_bytes()
    {
        var held = new TransactionLock(new TransactionId(new UInt128(1, 2), 3), Version with { Sequence = 2 }, 4, 250)
        {
            Version = Version,
            WallMs = 6,
        };
        var writer = new ByteWriter(Votes.MaxMembers, 0);

        RecordCodec.Write(
            writer,
            new StoredRecord(
                new Record
                {
                    Version = Version,
                    Modified = Version,
                    Lock = held,
                },
                false
            )
        );

        Assert.Equal(
            "A0 01AC0202010203040506070805 40 0100000000000000 0200000000000000 03 01AC0202010203040506070802 08 FA01 ".Replace(
                " ",
                "",
                StringComparison.Ordinal
            ) + "01AC02020102030405060708050C0000",
            Convert.ToHexString(writer.ToArray())
        );
    }

    private static string FormatRow(byte[] key, byte[] value)
    {
        byte[] checksum = value[..RocksLayout.ChecksumLength],
            rest = value[RocksLayout.ChecksumLength..];
        return $"{(char)key[0]} {Convert.ToHexString(key[1..])} {Convert.ToHexString(checksum)} {Convert.ToHexString(rest)}";
    }
}
