using System.Runtime.CompilerServices;
using Akka.Actor;
using Akka.Configuration;
using Akka.Persistence;
using Akka.Persistence.Snapshot;
using Akka.Serialization;
using Firecloud.Client;
using Firecloud.Hosting;

namespace Firecloud.Persistence;

/// <summary>The snapshot store plugin. See docs/internals/akka-persistence.md.</summary>
internal sealed class FirecloudSnapshotStore(Config config) : SnapshotStore
{
    // Snapshots are split into values of at most this size, because larger values would delay other entities' requests.
    private const int MaxValueBytes = 512 << 10;

    // Carries the recovering actor to LoadAsync, because Akka does not pass it as an argument.
    private static readonly AsyncLocal<IActorRef?> LoadTarget = new();

    private readonly ActorSystem _system = Context.System;
    private readonly FirecloudClient _client = Context.System.Firecloud();
    private readonly PersistenceSettings _settings = new(config);
    private readonly EntityQueues _queues = new();
    private readonly ConditionalWeakTable<SnapshotMetadata, object?> _failedSaves = [];

    public override Task<PersistenceHealthCheckResult> CheckHealthAsync(CancellationToken cancellationToken = default) =>
        PersistenceHealth.CheckAsync(_client, _settings.Keys, cancellationToken);

    protected override async Task<SelectedSnapshot?> LoadAsync(
        string persistenceId,
        SnapshotSelectionCriteria criteria,
        CancellationToken cancellationToken
    )
    {
        var (loaded, rootChanges) = await RunAsync(
            persistenceId,
            async snapshots => (await snapshots.LoadAsync(criteria), snapshots.LoadedRootChanges),
            cancellationToken
        );
        if (LoadTarget.Value is { } actor)
            SnapshotLoads.Add(actor, IsStaleAsync);
        return loaded is { } found
            ? new SelectedSnapshot(new(persistenceId, found.SequenceNr, found.Timestamp), Deserialize(found.Data))
            : null;

        async Task<bool> IsStaleAsync() =>
            (await RunAsync(persistenceId, snapshots => snapshots.ReadGuardAsync(), default)).RootChanges != rootChanges;
    }

    protected override bool AroundReceive(Receive receive, object message)
    {
        LoadTarget.Value = message is LoadSnapshot ? Sender : null;
        var isHandled = base.AroundReceive(receive, message);
        LoadTarget.Value = null;
        return isHandled;
    }

    protected override async Task SaveAsync(SnapshotMetadata metadata, object snapshot, CancellationToken cancellationToken)
    {
        var data = Serialize(snapshot);
        await ChangeAsync(metadata.PersistenceId, WriteAsync, cancellationToken);

        async Task WriteAsync(EntitySnapshots snapshots)
        {
            var valueBytes = Math.Min(MaxValueBytes, (await _client.GetLimitsAsync(cancellationToken)).MaxValueBytes);
            await snapshots.SaveAsync(metadata.SequenceNr, metadata.Timestamp, data, valueBytes);
        }
    }

    protected override Task DeleteAsync(SnapshotMetadata metadata, CancellationToken cancellationToken)
    {
        // Akka deletes a snapshot whose save has failed, in case it is partial. Delete only unreferenced chunks instead, because
        // a visible snapshot is always complete, and the events before it may already be deleted.
        if (_failedSaves.Remove(metadata))
            return RunAsync(metadata.PersistenceId, snapshots => snapshots.SweepAsync(), cancellationToken);
        var latest = metadata.Timestamp == DateTime.MinValue ? DateTime.MaxValue : metadata.Timestamp;
        return DeleteAsync(metadata.PersistenceId, new(metadata.SequenceNr, latest, metadata.SequenceNr), cancellationToken);
    }

    protected override Task DeleteAsync(
        string persistenceId,
        SnapshotSelectionCriteria criteria,
        CancellationToken cancellationToken
    ) => ChangeAsync(persistenceId, snapshots => snapshots.DeleteAsync(criteria), cancellationToken);

    protected override bool ReceivePluginInternal(object message) =>
        message is SaveSnapshotFailure failure && _failedSaves.TryAdd(failure.Metadata, null);

    private Task<T> RunAsync<T>(string id, Func<EntitySnapshots, Task<T>> operation, CancellationToken stop)
    {
        var snapshots = new EntitySnapshots(_client, _settings.Keys.SnapshotGuard(id), stop);
        return _queues.RunInOrderAsync(id, () => _settings.RetryAsync(() => operation(snapshots), stop));
    }

    private async Task ChangeAsync(string id, Func<EntitySnapshots, Task> change, CancellationToken stop) =>
        await RunAsync(
            id,
            async snapshots =>
            {
                await change(snapshots);
                return true;
            },
            stop
        );

    private byte[] Serialize(object snapshot) =>
        RecordFormat.Create(writer =>
        {
            var serializer = _system.Serialization.FindSerializerFor(snapshot);
            writer.Write7BitEncodedInt(serializer.Identifier);
            writer.Write(Serialization.ManifestFor(serializer, snapshot) ?? "");
            writer.Write(_system.Serialization.Serialize(snapshot));
        });

    private object Deserialize(byte[] data)
    {
        using var reader = RecordFormat.Open(new Entry(data, EntryVersion.None));
        var serializerId = reader.Read7BitEncodedInt();
        var manifest = reader.ReadString();
        return _system.Serialization.Deserialize(data[(int)reader.BaseStream.Position..], serializerId, manifest);
    }
}
