// Verifies that the RocksDB store matches a reference model after any sequence of writes, syncs, restarts and crashes. The model
// is SimStore, an in-memory journal.
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Engine;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksModelTests
{
    public static TheoryData<int> Seeds => [.. Enumerable.Range(1, 16)];

    [Theory, MemberData(nameof(Seeds))]
    [Trait("Category", "Extended")]
    public async Task Store_matches_the_model_after_random_writes_syncs_restarts_and_crashes(int seed)
    {
        using var run = new ModelRun(seed);
        for (var step = 0; step < 250; step++)
            await run.StepAsync();
        await run.VerifyFinalStateAsync();
    }

    private sealed class ModelRun(int seed) : IDisposable
    {
        private readonly Random _random = new(seed);
        private readonly StoreFixture _fixture = new()
        {
            LeafRows = seed % 2 == 0 ? 1 + seed % 5 : 4096,
            LeavesPerRow = seed % 4 == 0 ? 2 : 128,
        };
        private readonly SimStore _model = new(StoreFixture.Shards, StoreFixture.Members, Rules.Protocol);
        private readonly SemaphoreSlim _diskGate = new(0);
        private RocksRecordStore? _store;
        private Task? _sync;
        private int _writesAtSyncStart;
        private ulong _version;

        public async Task StepAsync()
        {
            _store ??= Open();
            switch (_random.Next(40))
            {
                case 0:
                    StartSync();
                    break;
                case 1 or 2:
                    await FinishSyncAsync();
                    break;
                case 3:
                    StoreFixture.AssertSame(_model, _store);
                    break;
                case 4:
                    await ReopenAsync();
                    break;
                case 5:
                    Crash();
                    break;
                case 6:
                    ApplyToModelAndStore(s =>
                        s.CrashVector = s.CrashVector.WithIncarnation(_version % 2 == 0 ? 1 : 2, (int)_version + 1)
                    );
                    _version++;
                    break;
                case 7:
                    ApplyToModelAndStore(s => s.SetPromised(0, Make.Ballot(9 + ++_version)));
                    break;
                case 8:
                    ApplyToModelAndStore(s => s.RaisePurgeWatermark(3, Make.Version(++_version, 1)));
                    break;
                case 9 or 10 when _sync is not null:
                    StoreFixture.AssertSame(_model, _store);
                    break;
                case < 14:
                    Remove();
                    break;
                default:
                    Put();
                    break;
            }
            Assert.Equal(_model.Count, _store.Count);
        }

        public async Task VerifyFinalStateAsync()
        {
            await FinishSyncAsync();
            StoreFixture.AssertSame(_model, _store!);
            await ReopenAsync();
            StoreFixture.AssertSame(_model, _store!);
        }

        public void Dispose()
        {
            _diskGate.Release(1000);
            _fixture.Dispose();
            _diskGate.Dispose();
        }

        private RocksRecordStore Open()
        {
            var store = _fixture.Open();
            store.BeforeWrite = _diskGate.Wait;
            return store;
        }

        private void ApplyToModelAndStore(Action<IRecordStore> write)
        {
            var before = _version;
            write(_model);
            var after = _version;
            // Reset the version counter, so that the store receives the same version as the model.
            _version = before;
            write(_store!);
            _version = after;
        }

        private void Put()
        {
            var key = StoreFixture.KeyOf(_random.Next(30));
            var stored = StoreFixture.RandomRecord(_random, Make.Version(9, ++_version));
            ApplyToModelAndStore(s => s.StoreRecord(StoreFixture.ShardOf(key), key, stored));
        }

        private void Remove()
        {
            var tombstones = _model.GetTombstones(int.MaxValue);
            if (tombstones.Count == 0)
                return;
            var (shard, key, _) = tombstones[_random.Next(tombstones.Count)];
            ApplyToModelAndStore(s => s.RemoveTombstone(shard, key));
        }

        // Starts a sync that blocks until FinishSyncAsync releases it, so that the following reads and writes run while a sync is
        // in flight.
        private void StartSync()
        {
            if (_sync is not null)
                return;
            Assert.Equal(_model.IsDirty, _store!.IsDirty);
            if (!_store.IsDirty)
                return;
            _writesAtSyncStart = _model.WrittenCount;
            _sync = _store.SyncAsync().AsTask();
            Assert.False(_store.IsDirty);
        }

        private async Task FinishSyncAsync()
        {
            if (_sync is null)
                StartSync();
            if (_sync is null)
                return;
            _diskGate.Release();
            await _sync;
            _model.MarkSynced(_writesAtSyncStart);
            _sync = null;
        }

        private async Task ReopenAsync()
        {
            await FinishSyncAsync();
            await FinishSyncAsync();
            _store!.Dispose();
            _store = Open();
            StoreFixture.AssertSame(_model, _store);
        }

        private void Crash()
        {
            _fixture.Crash();
            _model.Crash();
            if (_sync is not null)
                _diskGate.Release();
            _sync = null;
            _store!.Dispose();
            _store = Open();
            StoreFixture.AssertSame(_model, _store);
        }
    }
}
