// Factory methods for the protocol values that many tests need.
using System.Text;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.TestSupport.Data;

internal static class Make
{
    public static readonly Key Key = new("k");

    public static Votes Votes(params int[] votes) => new(votes.Length == 0 ? [2, 1, 1, 1] : votes);

    public static Configuration Configuration(int shards = 1, params int[] votes)
    {
        var table = Votes(votes);
        return new Configuration(
            [.. Enumerable.Range(0, table.Members).Select(i => new Member("node", 1000 + i))],
            table,
            shards
        );
    }

    public static Ballot Ballot(ulong round, int node = 0, ulong boot = 1) => new(1, round, node, boot);

    public static RecordVersion Version(ulong round, ulong sequence, int node = 0) => new(Ballot(round, node), sequence);

    public static RequestId Id(ulong number) => new(7, number);

    public static byte[] Bytes(string text) => Encoding.UTF8.GetBytes(text);

    public static string? Text(byte[]? bytes) => bytes is null ? null : Encoding.UTF8.GetString(bytes);

    public static Operation Put(string value) => Operation.Put(Bytes(value));

    /// <summary>Returns the marks of a replica whose commit log is empty.</summary>
    public static LogMarks Marks(IRecordStore store, int shards = 1) => new(store, shards, new Random(0));

    /// <summary>Reads a slice from a replica whose commit log is empty.</summary>
    public static RangeSlice Slice(
        IRecordStore store,
        Configuration configuration,
        int self,
        RangeSliceRequest request,
        int maxBytes
    ) =>
        RangeSliceServer.ReadSlice(
            store,
            configuration,
            self,
            request,
            maxBytes,
            Rules.Protocol,
            Marks(store, configuration.Shards)
        );

    /// <summary>Stores a record and raises the shard's promised ballot to the record's ballot, as a replica does.</summary>
    public static void StoreRecord(this IRecordStore store, int shard, Key key, StoredRecord stored)
    {
        store.RaisePromised(shard, stored.Record.Version.Ballot);
        store.Replace(shard, key, store.GetMetadata(shard, key), stored);
    }

    /// <summary>Returns up to the given number of tombstones from the store, in shard order.</summary>
    public static List<(int Shard, Key Key, RecordVersion Version)> GetTombstones(this IRecordStore store, int maxCount) =>
        [
            .. Enumerable
                .Range(0, store.Tombstones.Shards)
                .SelectMany(shard =>
                    store.GetTombstones(shard, null, maxCount).Select(found => (shard, found.Key, found.Version))
                )
                .Take(maxCount),
        ];

    /// <summary>Returns the keys that are due to expire by the given time.</summary>
    public static IReadOnlyList<Key> GetExpiredKeys(this IRecordStore store, long untilMs, int maxCount) =>
        [.. store.GetDueKeys(untilMs, maxCount).Select(due => due.Key)];

    /// <summary>Removes a tombstone from the store.</summary>
    public static void RemoveTombstone(this IRecordStore store, int shard, Key key) =>
        store.Replace(shard, key, store.GetMetadata(shard, key), StoredRecord.None);

    public static Request Request(
        ulong number,
        Operation operation,
        Ballot firstAttemptBallot = default,
        int attempt = 1,
        RecordVersion floor = default,
        RequestMode mode = RequestMode.Any,
        Key? key = null
    ) => new(Id(number), key ?? Key, operation, attempt, firstAttemptBallot, floor, mode);

    /// <summary>Creates the record for a blind write, which is a put or delete that does not read the previous value.</summary>
    public static Record BlindWriteRecord(RecordVersion version, string? value, ulong number = 900) =>
        Record.ForBlindWrite(version, Id(number), Decision.Write(value is null ? null : Bytes(value), 0, false));

    /// <summary>Creates the cluster map for a single-cell cluster.</summary>
    public static ClusterMap Map(int shards) => new(0, [], [.. Enumerable.Repeat(ShardLocation.Initial, shards)]);
}
