using System.Text;
using System.Threading.Channels;
using Akka.Actor;
using Akka.Hosting;
using Akka.Persistence;
using Akka.Persistence.Journal;
using Akka.Persistence.Query;
using Akka.Serialization;
using Firecloud.Hosting;
using Firecloud.Persistence;
using Firecloud.Testing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;

namespace Firecloud.Tests.Persistence;

/// <summary>A cluster and two application nodes that share its journal and its snapshots.</summary>
public sealed class ContractFixture : IAsyncLifetime
{
    public static readonly TimeSpan Deadline = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Names that could collide if they were escaped incorrectly: near-duplicates, prefixes of each other, and names with key
    /// separators or Redis hash tags.
    /// </summary>
    public static readonly string[] HostileNames =
    [
        .. "a|A|ab|a/|a/b|a/e/|a:|a:1|a%2F|a%|a\\|a}|a%7D|a}/|{a}|{}|}|*|a |a\0|a\n|a/0000000000000000001".Split('|'),
        .. "\u00e9|e\u0301|\U0001F525|\uffff|\ufffd|\ud800|\ud801".Split('|'),
        new('x', 255),
        new('\u65e5', 255),
    ];

    private readonly List<IHost> _hosts = [];

    public FirecloudTestCluster Cluster { get; private set; } = null!;

    internal Plugins First { get; private set; } = null!;

    internal Plugins Second { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        Cluster = await FirecloudTestCluster.StartAsync();
        (First, Second) = (await StartAsync(), await StartAsync());
    }

    public async Task DisposeAsync()
    {
        foreach (var host in _hosts)
        {
            await host.StopAsync();
            host.Dispose();
        }
        await Cluster.DisposeAsync();
    }

    private async Task<Plugins> StartAsync()
    {
        var host = new HostBuilder().ConfigureServices(services => services.AddAkka("contract", Configure)).Build();
        _hosts.Add(host);
        await host.StartAsync();
        return new Plugins(host.Services.GetRequiredService<ActorSystem>());

        void Configure(AkkaConfigurationBuilder akka) =>
            akka.WithFirecloud(Cluster.ConnectionString)
                .WithFirecloudPersistence(journalBuilder: journal =>
                    journal.AddEventAdapter<BasketAdapter>("basket", [typeof(Basket), typeof(StoredBasket)])
                )
                .WithCustomSerializer("note", [typeof(Note)], system => new NoteSerializer(system))
                .AddHocon("akka { loglevel = off, stdout-loglevel = off }", HoconAddMode.Prepend);
    }

    /// <summary>
    /// A payload whose <paramref name="Manifest"/> is stored as the serializer manifest, not in the serialized bytes.
    /// </summary>
    internal sealed record Note(string Text, string Manifest = "v1")
    {
        public static readonly Note Unwritable = new("unwritable");
        public static readonly Note Unreadable = new("unreadable");
    }

    /// <summary>An event that the event adapter tags on write and splits into one event per item on read.</summary>
    internal sealed record Basket(string Tag, params string[] Items);

    internal sealed record StoredBasket(string[] Items);

    internal sealed class BasketAdapter : IEventAdapter
    {
        public string Manifest(object evt) => "item";

        public object ToJournal(object evt) =>
            evt is Basket basket ? new Tagged(new StoredBasket([.. basket.Items]), [basket.Tag]) : evt;

        public IEventSequence FromJournal(object evt, string manifest) =>
            EventSequence.Create(((StoredBasket)evt).Items.Select(item => (object)$"{manifest} {item}").ToArray());
    }

    /// <summary>Sends the messages of the plugin protocol, as a persistent actor does.</summary>
    internal sealed class Plugins(ActorSystem system)
    {
        private readonly IActorRef _journal = Akka.Persistence.Persistence.Instance.Apply(system).JournalFor("");
        private readonly IActorRef _snapshots = Akka.Persistence.Persistence.Instance.Apply(system).SnapshotStoreFor("");

        public ActorSystem System => system;

        public string Writer { get; } = Guid.NewGuid().ToString();

        public FirecloudReadJournal Queries =>
            PersistenceQuery.Get(system).ReadJournalFor<FirecloudReadJournal>(FirecloudReadJournal.Identifier);

        /// <summary>
        /// Sends a batch of atomic writes. Returns one letter per event: s (stored), r (rejected) or f (failed).
        /// </summary>
        public async Task<string> WriteAsync(string id, long first, params object[][] writes)
        {
            var (receiver, responses) = CreateReceiver();
            var next = first;
            var batch = writes.Select(events => new AtomicWrite([.. events.Select(Wrap)])).ToList();
            _journal.Tell(new WriteMessages(batch, receiver, actorInstanceId: 1));
            var outcomes = "";
            while (outcomes.Length < next - first)
            {
                outcomes += await responses.ReadAsync().AsTask().WaitAsync(Deadline) switch
                {
                    WriteMessageSuccess => "s",
                    WriteMessageRejected => "r",
                    WriteMessageFailure => "f",
                    _ => "",
                };
            }
            return outcomes;

            IPersistentRepresentation Wrap(object payload) => new Persistent(payload, next++, id, writerGuid: Writer);
        }

        public async Task StoreAsync(string id, long first, params object[][] writes) =>
            Assert.Matches("^s+$", await WriteAsync(id, first, writes));

        public async Task<Replay> ReplayAsync(string id, long from = 1, long to = long.MaxValue, long max = long.MaxValue)
        {
            var (receiver, responses) = CreateReceiver();
            _journal.Tell(new ReplayMessages(from, to, max, id, receiver));
            List<IPersistentRepresentation> events = [];
            while (true)
            {
                var response = await responses.ReadAsync().AsTask().WaitAsync(Deadline);
                if (response is ReplayMessagesFailure failure)
                    throw new IOException("The replay failed.", failure.Cause);
                if (response is RecoverySuccess success)
                    return new Replay(events, success.HighestSequenceNr);
                events.Add(((ReplayedMessage)response).Persistent);
            }
        }

        public Task DeleteEventsAsync(string id, long to) =>
            _journal.Ask<DeleteMessagesSuccess>(sender => new DeleteMessagesTo(id, to, sender), Deadline, CancellationToken.None);

        public async Task<T> RequestAsync<T>(ISnapshotRequest request)
        {
            var response = await _snapshots.Ask(request, Deadline);
            Assert.True(response is T, $"{response}");
            return (T)response;
        }

        private (IActorRef, ChannelReader<object>) CreateReceiver()
        {
            var channel = Channel.CreateUnbounded<object>();
            return (system.ActorOf(Props.Create(() => new Receiver(channel))), channel.Reader);
        }
    }

    internal sealed record Replay(List<IPersistentRepresentation> Events, long Highest)
    {
        public override string ToString() => $"[{string.Join(' ', Events.Select(e => $"{e.SequenceNr}{e.Payload}"))}] {Highest}";
    }

    private sealed class Receiver(Channel<object> channel) : UntypedActor
    {
        protected override void OnReceive(object message) => channel.Writer.TryWrite(message);
    }

    private sealed class NoteSerializer(ExtendedActorSystem system) : SerializerWithStringManifest(system)
    {
        public override int Identifier => 70_001;

        public override string Manifest(object o) => ((Note)o).Manifest;

        public override byte[] ToBinary(object obj) =>
            Note.Unwritable.Equals(obj) ? throw new FormatException() : Encoding.UTF8.GetBytes(((Note)obj).Text);

        public override object FromBinary(byte[] bytes, string manifest)
        {
            var note = new Note(Encoding.UTF8.GetString(bytes), manifest);
            return note == Note.Unreadable ? throw new FormatException() : note;
        }
    }
}
