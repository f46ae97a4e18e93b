using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Space;
using Xunit;

namespace Firecloud.Tests.Protocol.Space;

public sealed class CacheAdmissionTests
{
    internal static readonly CacheKeys Caches = new(["cache:"u8.ToArray()], []) { AllKeys = new(["rails:"u8.ToArray()], []) };

    private static readonly Votes Votes = new([2, 1, 1, 1]);
    private static readonly Request Page = Write("cache:page", expires: true);

    private readonly CacheAdmission _admission = new(Caches);

    [Theory]
    [InlineData(null, null, null, 1L, null)]
    [InlineData(1L, null, null, null, null)]
    [InlineData(null, 1L, 2L, null, null)]
    [InlineData(null, 1L, 3L, 2L, 3L)]
    [InlineData(5L, 1L, null, null, 5L)]
    [InlineData(1L, 5L, null, null, 5L)]
    [InlineData(4L, 3L, 2L, 1L, 3L)]
    public void FreeBytes_uses_quorum_with_most_free_space(long? master, long? first, long? second, long? third, long? expected)
    {
        foreach (var (member, freeBytes) in new[] { master, first, second, third }.Index())
        {
            if (freeBytes is not null)
                _admission.OnReport(new CacheSpace(member, freeBytes.Value, IsFull: false), nowMs: 0);
        }

        _admission.Update(Votes, Votes.AllMembers, nowMs: 0);

        Assert.Equal(expected, _admission.FreeBytes);
    }

    [Theory, InlineData(0, 3000), InlineData(1, 30_000)]
    public void Cache_write_waits_longer_if_a_compaction_will_free_space(long freeBytes, long refusedAtMs)
    {
        ReportFull(freeBytes, nowMs: 0);
        ReportFull(freeBytes, refusedAtMs - 1);
        Assert.Equal(ReplyStatus.Busy, _admission.Admit(Page));

        ReportFull(freeBytes, refusedAtMs);
        Assert.Equal(ReplyStatus.DiskFull, _admission.Admit(Page));
        Assert.Null(_admission.Admit(Write("session:1", expires: true)));

        _admission.Update(Votes, Votes.AllMembers, refusedAtMs + 1000);
        Assert.Null(_admission.Admit(Page));
    }

    [Fact]
    public void Full_cache_admits_a_limited_number_of_writes_without_an_expiration()
    {
        ReportFull(freeBytes: 0, nowMs: 0);

        var admitted = Enumerable.Range(0, 10_000).Count(_ => _admission.Admit(Write("cache:tag", expires: false)) is null);

        Assert.InRange(admitted, 1000, 5000);
    }

    [Fact]
    public void Write_without_an_expiration_waits_for_the_eviction_if_its_cache_needs_none()
    {
        ReportFull(freeBytes: 0, nowMs: 0);

        Assert.Equal(ReplyStatus.Busy, _admission.Admit(Write("rails:page", expires: false)));
    }

    internal static Request Write(string key, bool expires) =>
        new(default, new Key(key), Operation.Put([0]) with { ExpiresAt = expires ? 1 : 0 }, 1, default, default, RequestMode.Any);

    private void ReportFull(long freeBytes, long nowMs)
    {
        foreach (var member in Votes.AllMembers)
            _admission.OnReport(new CacheSpace(member, freeBytes, IsFull: true), nowMs);
        _admission.Update(Votes, Votes.AllMembers, nowMs);
    }
}
