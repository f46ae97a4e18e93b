using Akka.Actor;
using Akka.Persistence.Query;
using Akka.Streams;
using Akka.Streams.Dsl;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Persistence;

// A projection that counts how often each item has been added to any cart.
public sealed class Totals : ReceiveActor
{
    private const string OffsetKey = "shop/totals-offset";

    protected override void PreStart()
    {
        var store = Context.System.Firecloud();
        var journal = Context.System.ReadJournalFor<FirecloudReadJournal>(FirecloudReadJournal.Identifier);
        RestartSource
            .WithBackoff(
                () =>
                    Source
                        .FromTask(ReadNumberAsync(store.GetAsync(OffsetKey)))
                        .ConcatMany(offset => journal.EventsByTag("cart", Offset.Sequence(offset)))
                        .SelectAsync(1, envelope => store.TransactAsync(txn => CountAsync(txn, envelope))),
                RestartSettings.Create(TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(10), 0.2)
            )
            .RunWith(Sink.Ignore<bool>(), Context.Materializer()); // The stream stops with this actor.
    }

    private static async Task<bool> CountAsync(ITransaction txn, EventEnvelope envelope)
    {
        var offset = ((Sequence)envelope.Offset).Value;
        if (offset <= await ReadNumberAsync(txn.GetAsync(OffsetKey)))
            return false;
        var key = $"shop/totals/{((ItemAdded)envelope.Event).Item}";
        txn.Put(key, $"{await ReadNumberAsync(txn.GetAsync(key)) + 1}");
        txn.Put(OffsetKey, $"{offset}");
        return true;
    }

    private static async Task<long> ReadNumberAsync(Task<Entry?> read) => long.Parse((await read)?.Text ?? "0");
}
