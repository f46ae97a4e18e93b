using System.Reflection;
using System.Security.Cryptography;
using Akka.Persistence;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Persistence;
using Firecloud.Testing;
using Xunit;
using static Firecloud.Tests.Persistence.ContractFixture;
using Criteria = Akka.Persistence.SnapshotSelectionCriteria;

namespace Firecloud.Tests.Persistence;

/// <summary>The contract of an Akka.Persistence snapshot store, and its behavior when operations overlap or stop.</summary>
public sealed class SnapshotContractTests(ContractFixture fixture) : IClassFixture<ContractFixture>
{
    // With this value size limit, each of the two test snapshots is split into a root record and five chunks.
    private const int ValueBytes = 32;
    private static readonly byte[] Old = RandomNumberGenerator.GetBytes(170);
    private static readonly byte[] New = RandomNumberGenerator.GetBytes(170);

    private readonly FirecloudClient _client = fixture.Cluster.Client;
    private string _id = Guid.NewGuid().ToString();

    [Theory]
    [InlineData(0, long.MaxValue, 0, 99, "100 10 9")]
    [InlineData(10, 10, 0, 99, "10")]
    [InlineData(0, 99, 0, 99, "10 9")]
    [InlineData(0, 100, 0, 1, "9")]
    [InlineData(0, 100, 2, 2, "10")]
    [InlineData(11, 99, 0, 99, "")]
    [InlineData(10, 9, 0, 99, "")]
    [InlineData(-5, -1, 0, 99, "")]
    public async Task Criteria_select_the_snapshots_to_load_and_delete(long min, long max, int from, int to, string matches)
    {
        long[] numbers = [9, 10, 100];
        foreach (var (i, number) in numbers.Index())
            await SaveAsync(number, $"{number}", time: i + 1);
        var criteria = new Criteria(max, Time(to), min, Time(from));
        Assert.Equal(matches.Split(' ')[0], (await LoadAsync(criteria))?.Snapshot ?? "");
        await fixture.First.RequestAsync<DeleteSnapshotsSuccess>(new DeleteSnapshots(_id, criteria));
        foreach (var number in numbers)
            Assert.Equal(matches.Split(' ').Contains($"{number}"), (await LoadAsync(new(number)))?.Metadata.SequenceNr != number);
    }

    [Fact]
    public async Task Save_replaces_the_snapshot_with_the_same_sequence_number_and_keeps_metadata_and_manifest()
    {
        Assert.Null(await LoadAsync());
        await SaveAsync(0, "first");
        await SaveAsync(0, new Note("second", "v2"), time: 2);
        Assert.Equal(new SelectedSnapshot(new SnapshotMetadata(_id, 0, Time(2)), new Note("second", "v2")), await LoadAsync());
    }

    [Fact]
    public async Task Delete_by_metadata_keeps_a_newer_snapshot_unless_the_request_has_no_timestamp()
    {
        await SaveAsync(1, "a");
        await SaveAsync(2, "b", time: 2);
        await fixture.First.RequestAsync<DeleteSnapshotSuccess>(new DeleteSnapshot(new(_id, 2, Time(1))));
        Assert.Equal("b", (await LoadAsync())!.Snapshot);
        await fixture.First.RequestAsync<DeleteSnapshotSuccess>(new DeleteSnapshot(new(_id, 2, DateTime.MinValue)));
        Assert.Equal("a", (await LoadAsync())!.Snapshot);
    }

    [Fact]
    public async Task Overlapping_saves_above_the_value_limit_succeed_in_order()
    {
        var data = RandomNumberGenerator.GetBytes(2_500_000);
        await Task.WhenAll(SaveAsync(1, new byte[2_500_000]), SaveAsync(1, data));
        Assert.True(((byte[])(await LoadAsync())!.Snapshot).SequenceEqual(data));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Save_resolves_an_unknown_outcome(bool applied)
    {
        fixture.Cluster.MakeWriteOutcomesUnknown(applied, count: 1);
        await SaveAsync(1, new byte[600_000]);
        Assert.Equal(600_000, ((byte[])(await LoadAsync())!.Snapshot).Length);
        Assert.Equal(3, await _client.CountAsync(new PersistenceKeys("akka/").SnapshotGuard(_id)));
    }

    [Fact]
    public async Task Failed_save_does_not_delete_the_only_snapshot_with_the_same_sequence_number()
    {
        await SaveAsync(1, "a");
        await fixture.First.RequestAsync<SaveSnapshotFailure>(new SaveSnapshot(new(_id, 1, Time(2)), Note.Unwritable));
        var result = await fixture.First.RequestAsync<LoadSnapshotResult>(new LoadSnapshot(_id, Criteria.Latest, 1));
        Assert.Equal("a", result.Snapshot?.Snapshot);
    }

    [Fact]
    public async Task Load_fails_instead_of_returning_an_older_snapshot()
    {
        await SaveAsync(1, "a");
        await SaveAsync(2, Note.Unreadable);
        await fixture.Second.RequestAsync<LoadSnapshotFailed>(new LoadSnapshot(_id, Criteria.Latest, 2));
    }

    [Fact]
    public async Task Persistence_IDs_with_special_characters_do_not_collide()
    {
        foreach (var (i, id) in HostileNames.Index())
            await fixture.First.RequestAsync<SaveSnapshotSuccess>(new SaveSnapshot(new(id, 1, Time(1)), i));
        foreach (var (i, id) in HostileNames.Index())
        {
            _id = id;
            Assert.Equal(i, (await LoadAsync())?.Snapshot);
            await fixture.First.RequestAsync<DeleteSnapshotsSuccess>(new DeleteSnapshots(id, Criteria.Latest));
        }
    }

    [Fact]
    public Task Crash_during_a_save_leaves_a_complete_snapshot_and_the_next_save_deletes_orphaned_chunks() =>
        InterruptEachCallAsync(
            snapshots => snapshots.SaveAsync(1, Time(1), New, ValueBytes),
            _ => throw new InvalidOperationException("The node has crashed.")
        );

    [Fact]
    public Task Save_is_complete_or_absent_if_another_node_saves_at_any_step() =>
        InterruptEachCallAsync(
            snapshots => snapshots.SaveAsync(1, Time(1), New, ValueBytes),
            other => other.SaveAsync(1, Time(1), Old, ValueBytes)
        );

    [Fact]
    public Task Load_returns_a_complete_snapshot_if_another_node_replaces_it_at_any_step() =>
        InterruptEachCallAsync(AssertCompleteAsync, async other =>
        {
            await other.SaveAsync(3, Time(1), New, ValueBytes);
            await other.DeleteAsync(new Criteria(2));
        });

    [Fact]
    public async Task Load_fails_if_a_chunk_is_missing()
    {
        await Open(_client).SaveAsync(1, Time(1), Old, ValueBytes);
        Assert.True(await _client.DeleteAsync($"{_id}/chunk/0/4"));
        await Assert.ThrowsAsync<InvalidDataException>(() => Open(_client).LoadAsync(Criteria.Latest));
    }

    [Fact]
    public async Task Backup_under_load_holds_complete_snapshots_that_match_the_journal()
    {
        var (keys, file) = (new PersistenceKeys("akka/"), Path.Combine(Path.GetTempPath(), $"{_id}.backup"));
        string[] ids = [.. Enumerable.Range(0, 20).Select(i => _id + i)];
        await Task.WhenAll(ids.Select(id => AdvanceAsync(id, 1)));
        await using var restored = await FirecloudTestCluster.StartAsync();
        try
        {
            var backup = FirecloudBackup.BackupAsync(_client, file);
            await Task.WhenAll(
                ids.Select(async id =>
                {
                    for (var number = 2; !backup.IsCompleted; number++)
                        await AdvanceAsync(id, number);
                })
            );
            await FirecloudBackup.RestoreAsync(restored.Client, (await backup).File, ignoreVersions: true);
        }
        finally
        {
            File.Delete(file);
        }
        foreach (var id in ids)
        {
            var (head, snapshots) = (Head.Decode(await restored.Client.GetAsync(keys.Head(id))), OpenEntity(restored.Client, id));
            var latest = Assert.NotNull(await snapshots.LoadAsync(Criteria.Latest));
            Assert.Equal(Old, latest.Data);
            Assert.InRange(latest.SequenceNr, head.DeletedTo, head.Highest);
            await snapshots.DeleteAsync(Criteria.Latest);
            Assert.Equal(1, await restored.Client.CountAsync(keys.SnapshotGuard(id)));
        }

        EntitySnapshots OpenEntity(IFirecloudClient client, string id) =>
            new(client, keys.SnapshotGuard(id), CancellationToken.None);

        async Task AdvanceAsync(string id, long number)
        {
            await fixture.First.StoreAsync(id, number, ["a"]);
            await OpenEntity(_client, id).SaveAsync(number, Time(1), Old, valueBytes: 100);
            await Task.WhenAll(fixture.First.DeleteEventsAsync(id, number), OpenEntity(_client, id).DeleteAsync(new(number - 1)));
        }
    }

    private static DateTime Time(int ticks) => DateTime.UnixEpoch.AddTicks(ticks);

    private static async Task AssertCompleteAsync(EntitySnapshots snapshots) =>
        Assert.Contains((await snapshots.LoadAsync(new Criteria(9, Time(1))))?.Data, new[] { Old, New });

    private async Task InterruptEachCallAsync(Func<EntitySnapshots, Task> operation, Func<EntitySnapshots, Task> interruption)
    {
        for (var (step, isInterrupted) = (0, true); isInterrupted; step++)
        {
            _id = Guid.NewGuid().ToString();
            var (other, calls) = (Open(_client), 0);
            await other.SaveAsync(1, Time(1), Old, ValueBytes);
            // Add a snapshot that is too recent for the load criteria, so that each load must read a second page.
            await other.SaveAsync(2, Time(2), default, ValueBytes);
            var client = InterceptedClient.Wrap(_client, () => calls++ == step ? interruption(other) : Task.CompletedTask);
            var failure = await Record.ExceptionAsync(() => operation(Open(client)));
            isInterrupted = calls > step;
            Assert.True(failure is null || (isInterrupted && failure is InvalidOperationException), $"{failure}");
            await AssertCompleteAsync(other);
            await other.SaveAsync(4, Time(1), default, ValueBytes);
            Assert.Equal(5, await _client.CountAsync($"{_id}/chunk/"));
            await other.DeleteAsync(Criteria.Latest);
            Assert.Equal(1, await _client.CountAsync(_id));
        }
    }

    private EntitySnapshots Open(IFirecloudClient client) => new(client, $"{_id}/", CancellationToken.None);

    private Task<SaveSnapshotSuccess> SaveAsync(long number, object snapshot, int time = 1) =>
        fixture.First.RequestAsync<SaveSnapshotSuccess>(new SaveSnapshot(new(_id, number, Time(time)), snapshot));

    private async Task<SelectedSnapshot?> LoadAsync(Criteria? criteria = null) =>
        (
            await fixture.Second.RequestAsync<LoadSnapshotResult>(
                new LoadSnapshot(_id, criteria ?? Criteria.Latest, long.MaxValue)
            )
        ).Snapshot;

    /// <summary>A client proxy that runs a callback before each call. Only methods that return a task are supported.</summary>
    public class InterceptedClient : DispatchProxy
    {
        private IFirecloudClient _inner = null!;
        private Func<Task> _before = null!;

        public static IFirecloudClient Wrap(IFirecloudClient inner, Func<Task> before)
        {
            var client = Create<IFirecloudClient, InterceptedClient>();
            var proxy = (InterceptedClient)client;
            (proxy._inner, proxy._before) = (inner, before);
            return client;
        }

        public async Task<T> CallAsync<T>(MethodInfo method, object?[]? args)
        {
            await _before();
            return await (Task<T>)method.Invoke(_inner, args)!;
        }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            typeof(InterceptedClient)
                .GetMethod(nameof(CallAsync))!
                .MakeGenericMethod(targetMethod!.ReturnType.GenericTypeArguments)
                .Invoke(this, [targetMethod, args]);
    }
}
