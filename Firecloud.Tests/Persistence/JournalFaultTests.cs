using Akka.Actor;
using Akka.Hosting;
using Akka.Persistence;
using Akka.Persistence.Journal;
using Akka.Persistence.Query;
using Akka.Streams;
using Akka.Streams.Dsl;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Persistence;
using Firecloud.Testing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;

namespace Firecloud.Tests.Persistence;

/// <summary>Tests persistent actors and live queries under competing actor incarnations, rejected events and outages.</summary>
public sealed class JournalFaultTests : IAsyncLifetime
{
    private const string Prefix = "my \"app\"/";
    private static readonly TimeSpan Deadline = TimeSpan.FromSeconds(30);

    private FirecloudTestCluster _cluster = null!;
    private IHost _host = null!;
    private ActorSystem _system = null!;

    private FirecloudReadJournal Queries => _system.ReadJournalFor<FirecloudReadJournal>(FirecloudReadJournal.Identifier);

    public async Task InitializeAsync()
    {
        _cluster = await FirecloudTestCluster.StartAsync();
        _host = new HostBuilder().ConfigureServices(services => services.AddAkka("faults", Configure)).Build();
        await _host.StartAsync();
        _system = _host.Services.GetRequiredService<ActorSystem>();

        void Configure(AkkaConfigurationBuilder akka) =>
            akka.WithFirecloud(_cluster.ConnectionString, new FirecloudClientOptions { OperationTimeout = Deadline })
                .WithFirecloudPersistence(new() { KeyPrefix = Prefix }, journal =>
                    journal.AddWriteEventAdapter<Adapter>("test", [typeof(string)])
                )
                .AddHocon(
                    """
                    akka { loglevel = off, stdout-loglevel = off }
                    akka.persistence.journal.firecloud.retry-timeout = 0s
                    akka.persistence.query.journal.firecloud.refresh-interval = 1h
                    """,
                    HoconAddMode.Prepend
                );
    }

    public async Task DisposeAsync()
    {
        await _host.StopAsync();
        _host.Dispose();
        await _cluster.DisposeAsync();
    }

    [Fact]
    public async Task Stale_actor_cannot_write_after_its_rejected_first_event_has_used_up_a_sequence_number()
    {
        var stale = Start();
        Assert.IsType<ArgumentException>(await stale.Ask(new byte[2 << 20], Deadline));
        Assert.Equal(1L, await Start().Ask("rival", Deadline));
        Assert.IsType<JournalConflictException>(await stale.Ask("stale", Deadline));
        Assert.Equal(1, await _cluster.Client.CountAsync($"{Prefix}event/"));
    }

    [Fact]
    public async Task Actor_writes_after_recovering_a_snapshot_that_follows_a_rejected_event()
    {
        var first = Start();
        await first.Ask<long>("a", Deadline);
        await first.Ask<ArgumentException>(new byte[2 << 20], Deadline);
        Assert.Equal(2, (await first.Ask<SaveSnapshotSuccess>(Request.Snapshot, Deadline)).Metadata.SequenceNr);
        Assert.Equal(3L, await Start().Ask("b", Deadline));
    }

    // Events 1, 2, 4 and 5 are stored, and event 3 is rejected.
    [Theory]
    [InlineData(new long[0], null)]
    [InlineData(new[] { 1L }, "lacks event 1,")]
    [InlineData(new[] { 2L }, "lacks event 2,")]
    [InlineData(new[] { 4L }, "lacks events 3 to 4,")]
    [InlineData(new[] { 5L }, "lacks event 5,")]
    [InlineData(new[] { 1L, 2, 4, 5 }, "lacks events 1 to 5,")]
    public async Task Recovery_and_query_name_lost_events_but_skip_rejected_ones(long[] lost, string? expectedError)
    {
        var first = Start();
        foreach (var message in new object[] { "1", "2", new byte[2 << 20], "4", "5" })
            await first.Ask(message, Deadline);
        foreach (var sequenceNr in lost)
            Assert.True(
                await _cluster.Client.DeleteAsync(PersistenceKeys.At(new PersistenceKeys(Prefix).Events("e"), sequenceNr))
            );

        var outcome = new TaskCompletionSource<Exception?>(TaskCreationOptions.RunContinuationsAsynchronously);
        Start(message =>
        {
            if (message is not string)
                outcome.TrySetResult(message as Exception);
        });
        // The bound is the rejected number, so the query must look beyond it to tell it from a lost event.
        var query = Queries.CurrentEventsByPersistenceId("e", 0, lost is [] ? 3 : 5).RunForeach(_ => { }, _system);
        Exception?[] errors =
        [
            await outcome.Task.WaitAsync(Deadline),
            await Record.ExceptionAsync(() => query.WaitAsync(Deadline)),
        ];

        Assert.All(errors, error => Assert.Equal(expectedError is null, error is null));
        Assert.All(errors.OfType<Exception>(), error => Assert.Contains(expectedError!, error.Message, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Recovery_fails_if_the_head_has_been_lost()
    {
        await Start().Ask<long>("a", Deadline);
        Assert.True(await _cluster.Client.DeleteAsync(new PersistenceKeys(Prefix).Head("e")));
        var outcome = new TaskCompletionSource<object>(TaskCreationOptions.RunContinuationsAsynchronously);
        Start(message => outcome.TrySetResult(message));
        var error = Assert.IsType<InvalidDataException>(await outcome.Task.WaitAsync(Deadline));
        Assert.StartsWith("Event 1 of 'e' is stored", error.Message, StringComparison.Ordinal);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Replay_waits_for_a_slow_actor_and_fails_if_the_remaining_events_are_deleted()
    {
        var first = Start();
        for (var i = 0; i < 20; i++)
            await first.Ask<long>(new byte[1_000_000], Deadline);
        var outcome = new TaskCompletionSource<object>(TaskCreationOptions.RunContinuationsAsynchronously);
        Start(message =>
        {
            if (message is byte[])
                first.Ask<DeleteMessagesSuccess>(Request.Delete, Deadline).Wait();
            else
                outcome.TrySetResult(message);
        });
        Assert.IsType<JournalConflictException>(await outcome.Task.WaitAsync(Deadline));
    }

    [Theory, InlineData(true, typeof(JournalConflictException)), InlineData(false, typeof(RecoveryCompleted))]
    public async Task Recovery_skips_deleted_events_unless_a_snapshot_was_saved_after_it_began(bool saves, Type expected)
    {
        var first = Start();
        await first.Ask<long>("a", Deadline);
        await first.Ask<SaveSnapshotSuccess>(Request.Snapshot, Deadline);
        await first.Ask<long>("b", Deadline);
        var outcome = new TaskCompletionSource<object>(TaskCreationOptions.RunContinuationsAsynchronously);
        Start(message =>
        {
            if (message is not SnapshotOffer)
            {
                outcome.TrySetResult(message);
                return;
            }
            if (saves)
                first.Ask<SaveSnapshotSuccess>(Request.Snapshot, Deadline).Wait();
            first.Ask<DeleteMessagesSuccess>(Request.Delete, Deadline).Wait();
        });
        Assert.IsType(expected, await outcome.Task.WaitAsync(Deadline));
    }

    [Fact]
    public async Task Recovery_with_another_snapshot_store_fails_until_its_snapshot_covers_the_deleted_events()
    {
        const string store = "akka.persistence.snapshot-store.inmem";
        var first = Start(snapshotStore: store);
        await first.Ask<long>("a", Deadline);
        await first.Ask<SaveSnapshotSuccess>(Request.Snapshot, Deadline);
        await first.Ask<long>("b", Deadline);
        var outcome = new TaskCompletionSource<object>(TaskCreationOptions.RunContinuationsAsynchronously);
        Start(OnRecover, store);
        Assert.IsType<JournalConflictException>(await outcome.Task.WaitAsync(Deadline));
        Assert.Equal(3L, await Start(snapshotStore: store).Ask("c", Deadline));

        void OnRecover(object message)
        {
            if (message is not SnapshotOffer)
            {
                outcome.TrySetResult(message);
                return;
            }
            first.Ask<SaveSnapshotSuccess>(Request.Snapshot, Deadline).Wait();
            first.Ask<DeleteMessagesSuccess>(Request.Delete, Deadline).Wait();
        }
    }

    [Fact]
    public async Task Live_queries_survive_an_outage_that_fails_a_current_query_and_the_health_check()
    {
        _cluster.LoseQuorum();
        var byTag = Queries.EventsByTag("t").RunWith(Sink.First<EventEnvelope>(), _system);
        var byId = Queries.EventsByPersistenceId("e", 0, 9).RunWith(Sink.First<EventEnvelope>(), _system);
        var id = Queries.PersistenceIds().RunWith(Sink.First<string>(), _system);
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => Queries.CurrentEventsByTag("t").RunForeach(_ => { }, _system));
        var health = await Akka.Persistence.Persistence.Instance.Apply(_system).CheckJournalHealthAsync("");
        Assert.Equal(PersistenceHealthStatus.Unhealthy, health.Status);

        await _cluster.HealAsync();
        await Start().Ask<long>("a", Deadline);
        Assert.All(await Task.WhenAll(byTag, byId).WaitAsync(Deadline), envelope => Assert.Equal("a", envelope.Event));
        Assert.Equal("e", await id.WaitAsync(Deadline));
    }

    [Fact]
    public async Task Thousands_of_live_queries_receive_a_new_event_without_polling()
    {
        var entity = Start();
        await entity.Ask<long>("a", Deadline);
        var query = Queries.EventsByPersistenceId("e", 0, 9).ToMaterialized(Sink.Queue<EventEnvelope>(), Keep.Right);
        var queues = Enumerable.Range(0, 2000).Select(_ => query.Run(_system.Materializer())).ToList();
        await Task.WhenAll(queues.Select(queue => queue.PullAsync())).WaitAsync(Deadline);
        await entity.Ask<long>("b", Deadline);
        var received = await Task.WhenAll(queues.Select(queue => queue.PullAsync())).WaitAsync(Deadline);
        Assert.All(received, envelope => Assert.Equal("b", envelope.Value.Event));
    }

    [Fact]
    public Task Query_fails_if_its_offset_is_newer_than_the_journal() =>
        Assert.ThrowsAsync<InvalidOperationException>(() =>
            Queries.EventsByTag("t", Offset.Sequence(1)).RunForeach(_ => { }, _system).WaitAsync(Deadline)
        );

    private IActorRef Start(Action<object>? onRecover = null, string snapshotStore = "") =>
        _system.ActorOf(Props.Create(() => new Entity(onRecover, snapshotStore)));

    private enum Request
    {
        Snapshot,
        Delete,
    }

    private sealed class Adapter : IWriteEventAdapter
    {
        public string Manifest(object evt) => "";

        public object ToJournal(object evt) => new Tagged(evt, ["t"]);
    }

    /// <summary>Persists each message, and responds with its sequence number or with the cause of the failure.</summary>
    private sealed class Entity(Action<object>? onRecover, string snapshotStore) : UntypedPersistentActor
    {
        private IActorRef _requester = ActorRefs.Nobody;

        public override string PersistenceId => "e";

        public override void AroundPreStart()
        {
            SnapshotPluginId = snapshotStore;
            base.AroundPreStart();
        }

        protected override void OnCommand(object message)
        {
            if (message is SaveSnapshotSuccess or DeleteMessagesSuccess)
            {
                _requester.Tell(message);
                return;
            }
            _requester = Sender;
            if (message is Request.Snapshot)
                SaveSnapshot("state");
            else if (message is Request.Delete)
                DeleteMessages(LastSequenceNr);
            else
                Persist(message, _ => _requester.Tell(LastSequenceNr));
        }

        protected override void OnRecover(object message) => onRecover?.Invoke(message);

        protected override void OnRecoveryFailure(Exception reason, object? message = null) => onRecover?.Invoke(reason);

        protected override void OnPersistFailure(Exception cause, object @event, long sequenceNr) => _requester.Tell(cause);

        protected override void OnPersistRejected(Exception cause, object @event, long sequenceNr) => _requester.Tell(cause);
    }
}
