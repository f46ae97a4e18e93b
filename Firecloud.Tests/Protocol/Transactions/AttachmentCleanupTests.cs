// Runs the removal of attached keys on four coordinators in virtual time, and interrupts it before each of its phases.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Transactions;

public sealed class AttachmentCleanupTests
{
    private const int Shards = 4;
    private const int MaxValueBytes = 40_000;
    private const int TimeoutMs = 5000;

    // More than the number of phases in a removal.
    private const int MaxPhases = 12;

    private static readonly byte[] LockName = Make.Bytes("leader");
    private static readonly Key Lock = new(LockNames.ToKey(LockName));

    private readonly VirtualTimeCluster _cluster = new(
        new(GatewayHarness.Limits, OwnerHarness.Limits with { MaxValueBytes = MaxValueBytes }, 100, 48 << 10),
        Shards
    );
    private readonly TransactionContext _context;

    public AttachmentCleanupTests()
    {
        var slotName = UInt128.Zero;
        var limits = new SizeLimits(2000, MaxValueBytes);
        _context = new TransactionContext(() => _cluster.NowMs, () => ++slotName, () => limits, () => Make.Map(Shards));
    }

    [Fact]
    public void Cleanup_keeps_the_keys_of_a_holder_that_still_has_the_lock()
    {
        Acquire("first");
        Attach("first", "a");
        Run(CreateCleanup().RemoveIfEnded());
        Assert.Equal("first", Read("a"));
    }

    [Fact]
    public void Holder_whose_lock_has_ended_attaches_no_key()
    {
        Acquire("second");
        Assert.Equal(Attachment.LockLost, Attach("first", "a"));
        Assert.Null(Read("a"));
    }

    [Fact]
    public void Stalled_cleanup_harms_neither_the_keys_nor_the_index_of_the_next_holder()
    {
        for (var phases = 0; phases < MaxPhases; phases++)
        {
            var (first, second) = ($"first {phases}", $"second {phases}");
            Acquire(first);
            Attach(first, "a");
            Attach(first, "b");
            Call(Lock, Operation.Delete());
            using var stalled = CreateCleanup().RemoveIfEnded().GetEnumerator();
            Run(Continue(stalled).Take(phases));

            Acquire(second);
            Assert.Equal((null, null), (Read("a"), Read("b")));
            Attach(second, "a");
            Run(Continue(stalled));
            Assert.Equal(second, Read("a"));

            Acquire($"third {phases}");
            Assert.Null(Read("a"));
        }
    }

    [Fact]
    public void Pruning_drops_only_the_keys_that_are_no_longer_attached()
    {
        string[] names =
        [
            .. Enumerable
                .Range(0, 1000)
                .Select(i => $"{i}".PadRight(600))
                .Where(name => new Key(name).Leaf % AttachmentKeys.BucketCount == 0)
                .Take(2),
        ];
        var bucket = AttachmentKeys.ForBucket(LockName, 0);
        Acquire("first");
        Array.ForEach(names, name => Attach("first", name));
        Call(new Key(names[0]), Make.Put("plain"));
        Run(CreateCleanup().Prune(bucket));
        Assert.Equal(new Key(names[1]), Assert.Single(AttachmentBucket.Decode(Call(bucket, Operation.Get).Value)));
    }

    private static IEnumerable<Phase> Continue(IEnumerator<Phase> phases)
    {
        while (phases.MoveNext())
            yield return phases.Current;
    }

    private AttachmentCleanup CreateCleanup() => new(_context, LockName, TimeoutMs, _context.CreatePriority(_cluster.NowMs));

    private void Acquire(string holder)
    {
        Call(Lock, Operation.Put(Make.Bytes(holder)));
        var cleanup = CreateCleanup();
        Run(cleanup.RemoveIfEnded());
        Assert.Null(cleanup.Failure);
    }

    private OperationResult? Attach(string holder, string name)
    {
        var (attachment, key) = (new Attachment(LockName, Make.Bytes(holder)), new Key(name));
        var keys = attachment.GetKeys(key).ToDictionary(use => use.Key, use => new TransactionKey(use.Key, use.MayWrite));
        keys[key] = new TransactionKey(key, mayWrite: true);
        var transaction = new Transaction(_context, [.. keys.Values], TimeoutMs, _context.CreatePriority(_cluster.NowMs));
        Run(transaction.Run(), () =>
        {
            keys[key].Run(Make.Put(holder) with { ExpiresAt = attachment.Mark }, MaxValueBytes);
            if (attachment.Register(key, (used, operation) => keys[used].Run(operation, MaxValueBytes)) is { } failure)
                transaction.Abort(failure);
        });
        return transaction.Result;
    }

    private string? Read(string name) => Make.Text(Call(new Key(name), Operation.Get).Value);

    private void Run(IEnumerable<Phase> phases, Action? evaluate = null)
    {
        foreach (var phase in phases)
        {
            if (phase == Phase.Evaluation)
                evaluate?.Invoke();
            else
                phase.Results = [.. phase.Requests.Select(request => Call(request.Key, request.Operation))];
        }
    }

    private OperationResult Call(Key key, Operation operation)
    {
        var call = _cluster.Call(1, key, operation);
        while (call.CompletedAtMs < 0)
            _cluster.RunUntil(_cluster.NowMs + 1);
        return call.Result;
    }
}
