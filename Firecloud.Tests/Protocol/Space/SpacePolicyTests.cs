using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Space;
using Xunit;

namespace Firecloud.Tests.Protocol.Space;

/// <summary>Tests the low-space thresholds by gradually filling and emptying a store that contains 5% garbage.</summary>
public sealed class SpacePolicyTests
{
    private const long MiB = 1 << 20;
    private const int Steps = 1000;

    [Theory]
    [InlineData(1_000_000, true, true, "evict, warn, compact, stop caches, cancel backups")]
    [InlineData(1_000_000, true, false, "warn, compact, cancel backups")]
    [InlineData(500, true, true, "evict, stop caches, warn, compact, cancel backups")]
    [InlineData(500, true, false, "warn, compact, cancel backups")]
    [InlineData(16_000, false, true, "evict, warn, stop caches, cancel backups")]
    [InlineData(16_000, false, false, "warn, cancel backups")]
    [InlineData(32, false, true, "evict, stop caches, warn, cancel backups")]
    [InlineData(32, false, false, "warn, cancel backups")]
    public void Low_space_actions_start_and_stop_in_threshold_order(long capacityMiB, bool isOnDisk, bool hasCaches, string order)
    {
        var store = new Store(capacityMiB * MiB, isOnDisk, hasCaches);

        var filling = Enumerable.Range(0, Steps + 1).Select(step => store.React(freeSteps: Steps - step)).ToList();
        var emptying = Enumerable.Range(0, Steps + 1).Select(store.React).ToList();

        Assert.Equal(order, string.Join(", ", filling.SelectMany(reactions => reactions).Distinct()));
        Assert.Empty(emptying[^1]);
        Assert.Equal(filling, Enumerable.Reverse(emptying));
    }

    private sealed class Store(long capacityBytes, bool isOnDisk, bool hasCaches)
    {
        private readonly CacheAdmission _admission = new(hasCaches ? CacheAdmissionTests.Caches : CacheKeys.None);
        private long _nowMs;

        public List<string> React(int freeSteps)
        {
            var headroomBytes = capacityBytes * freeSteps / Steps;
            var garbageBytes = capacityBytes / 20;
            var marginBytes = hasCaches ? SpacePolicy.GetCacheMarginBytes(capacityBytes, isOnDisk, 32 * MiB) : 0;
            var disk = new DiskSpaceStatus(headroomBytes == 0, false, headroomBytes) { HeadroomBytes = headroomBytes };
            var report = new SpaceReport(disk, capacityBytes - headroomBytes, capacityBytes, marginBytes)
            {
                IsOnDisk = isOnDisk,
                GarbagePages = garbageBytes / 4096,
                Records = capacityBytes / 4096,
            };
            _nowMs += 1000;
            if (SpacePolicy.IsShortOfCacheSpace(report))
                _admission.OnReport(
                    new CacheSpace(0, SpacePolicy.GetCacheFreeBytes(report), SpacePolicy.IsFullForCaches(disk, marginBytes)),
                    _nowMs
                );
            _admission.Update(new Votes([1]), [0], _nowMs);
            (string Name, bool Applies)[] reactions =
            [
                ("evict", _admission.FreeBytes is { } free && SpacePolicy.GetEvictionBytes(report, long.MaxValue, free) > 0),
                ("warn", SpacePolicy.IsLow(headroomBytes, capacityBytes, isOnDisk)),
                ("compact", isOnDisk && SpacePolicy.MustCompact(garbageBytes, headroomBytes, report.SizeBytes)),
                ("stop caches", _admission.Admit(CacheAdmissionTests.Write("cache:page", expires: true)) is not null),
                ("cancel backups", SpacePolicy.MustCancelBackups(report, headroomBytes)),
            ];
            return [.. reactions.Where(reaction => reaction.Applies).Select(reaction => reaction.Name)];
        }
    }
}
