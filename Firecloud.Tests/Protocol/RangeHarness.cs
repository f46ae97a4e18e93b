using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol;

/// <summary>
/// Connects the range reader of member 1 to four stores. Member 0 has two votes, so members 0 and 1 form the nearest quorum.
/// </summary>
internal sealed class RangeHarness
{
    public const int Self = 1;
    public const int MaxKeyBytes = 100;
    public const int QuorumGraceMs = 1000;
    public const int TimeoutMs = 5000;
    public const long WallMs = 1_000_000;
    public static readonly MemberSet AllMembers = [0, 1, 2, 3];
    public static readonly KeyInterval Prefix = KeyInterval.ForPrefix(Make.Bytes("k"));

    public RangeHarness()
    {
        Reader = new RangeReader(Configuration, Self, MaxKeyBytes, QuorumGraceMs, new Random(1));
        Reader.SetView(AllMembers, [], 0);
    }

    public Configuration Configuration { get; set; } = Make.Configuration();

    public MemoryRecordStore[] Stores { get; } = [.. Enumerable.Range(0, 4).Select(_ => new MemoryRecordStore(1, 4))];

    public RangeReader Reader { get; }

    public long NowMs { get; private set; }

    /// <summary>Gets the number of records that the stores have returned in slices.</summary>
    public int RecordsRead { get; private set; }

    /// <summary>Gets the values that the fake shard owner returns for single-key reads. All other keys are absent.</summary>
    public Dictionary<string, string> OwnerValues { get; } = [];

    /// <summary>Gets the keys for which the range reader fell back to a single-key read.</summary>
    public List<string> KeysOfGets { get; } = [];

    public static RangeRequest Request(int limit = int.MaxValue) => new(Prefix, limit, TimeoutMs) { WithValues = true };

    public static string Describe(IEnumerable<RangeEntry> entries) =>
        string.Join(' ', entries.Select(entry => $"{entry.Key}={Make.Text(entry.Value)}"));

    /// <summary>Stores an accepted value or tombstone at the given members, or at all members if none is given.</summary>
    public void Store(string key, string? value, ulong sequence = 1, params int[] members) =>
        Store(key, Make.BlindWriteRecord(Make.Version(1, sequence), value), false, members);

    public void Store(string key, Record record, bool isUnaccepted, params int[] members)
    {
        foreach (var member in members.Length == 0 ? [0, 1, 2, 3] : members)
            Stores[member].StoreRecord(0, new Key(key), new StoredRecord(record, isUnaccepted));
    }

    public void Start(RangeRequest request, string client = "client", RangeScope? scope = null) =>
        Reader.OnRequest(request, scope ?? RangeScope.Unrestricted, new ReplyTarget(client), new Flow(client), NowMs);

    public void Advance(long milliseconds) => Reader.OnTick(NowMs += milliseconds, WallMs);

    /// <summary>Removes the pending slice requests and returns their slices without delivering them.</summary>
    public RangeSlice[] TakeSlices()
    {
        RangeSlice[] slices =
        [
            .. Reader.SliceRequests.Select(r => Make.Slice(Stores[r.Member], Configuration, r.Member, r.Request, 48 << 10)),
        ];
        Reader.SliceRequests.Clear();
        RecordsRead += slices.Sum(slice => slice.Entries.Count);
        return slices;
    }

    public void Deliver(params IEnumerable<RangeSlice> slices)
    {
        foreach (var slice in slices)
            Reader.OnSlice(slice, NowMs, WallMs);
    }

    public void CompleteGets()
    {
        RangeGet[] gets = [.. Reader.Gets];
        Reader.Gets.Clear();
        foreach (var get in gets)
        {
            KeysOfGets.Add(get.Key.ToString());
            var value = OwnerValues.TryGetValue(get.Key.ToString(), out var text) ? Make.Bytes(text) : null;
            Reader.OnGetCompleted(get, new(ResultKind.Done) { Value = value, Version = Make.Version(1, 9) }, NowMs);
        }
    }

    public void DeliverAll()
    {
        while (Reader.SliceRequests.Count + Reader.Gets.Count > 0)
        {
            Deliver(TakeSlices());
            CompleteGets();
        }
    }

    /// <summary>Delivers all messages and returns the only response.</summary>
    public RangeResponse Finish()
    {
        DeliverAll();
        var response = Assert.Single(Reader.Responses).Response;
        Reader.Responses.Clear();
        Assert.True(Reader.IsIdle);
        return response;
    }

    /// <summary>Continues a read until it is complete, and returns all responses.</summary>
    public List<RangeResponse> ReadAll(RangeRequest request, RangeScope? scope = null)
    {
        var responses = new List<RangeResponse>();
        for (var remaining = request.Interval; remaining is not null; remaining = responses[^1].Remaining)
        {
            Start(request with { Interval = remaining }, scope: scope);
            responses.Add(Finish());
            Assert.Null(responses[^1].Refusal);
            Assert.NotEqual(remaining, responses[^1].Remaining);
        }
        return responses;
    }

    public string ReadText(RangeRequest request) => Describe(ReadAll(request).SelectMany(response => response.Entries));
}
