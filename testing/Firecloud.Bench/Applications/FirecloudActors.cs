using Akka.Persistence.Query;
using Akka.Streams;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Persistence;

namespace Firecloud.Bench.Applications;

/// <summary>Persistent actors that use Firecloud's plugin with its default settings.</summary>
internal sealed class FirecloudActors(string[] addresses, string secret)
    : PersistentActors(akka =>
        akka.WithFirecloud(addresses, new FirecloudClientOptions { Secret = secret }).WithFirecloudPersistence()
    )
{
    protected override Task<long> CountTaggedAsync(string tag) =>
        PersistenceQuery
            .Get(System)
            .ReadJournalFor<FirecloudReadJournal>(FirecloudReadJournal.Identifier)
            .CurrentEventsByTag(tag, Offset.NoOffset())
            .RunAggregate(0L, (count, _) => count + 1, System.Materializer());
}
