using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;

namespace Firecloud.Tests.Cells;

/// <summary>Tests that a pooled commit slot does not make a transaction depend on another cell.</summary>
public sealed class CommitSlotPoolTests
{
    private static readonly Key PinnedKey = GetKeys(PinnedShard).First();

    private readonly TransactionContext _context;
    private readonly CommitSlot _pooled;
    private ClusterMap _map = CreateMap();

    public CommitSlotPoolTests()
    {
        _context = new TransactionContext(() => 0, () => UInt128.One, () => new SizeLimits(100, 100), () => _map);
        _pooled = _context.TakeSlot([MovedKey], isForLog: true);
        _context.ReturnSlot(_pooled);
    }

    [Fact]
    public void Only_logged_commits_share_the_commit_slots_of_a_cell()
    {
        Assert.NotSame(_pooled, _context.TakeSlot([PinnedKey], isForLog: false));
        Assert.Same(_pooled, _context.TakeSlot([PinnedKey], isForLog: true));
    }

    [Fact]
    public void Pooled_commit_slot_is_dropped_when_its_shard_moves()
    {
        _map = CreateSealedMap();
        Assert.NotSame(_pooled, _context.TakeSlot([PinnedKey], isForLog: true));
    }
}
