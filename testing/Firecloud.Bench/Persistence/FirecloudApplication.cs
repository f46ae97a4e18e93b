using Akka.Persistence.Query;
using Akka.Streams;
using Firecloud.Bench.Stores;
using Firecloud.Hosting;
using Firecloud.Persistence;

namespace Firecloud.Bench.Persistence;

/// <summary>An application that uses Firecloud's persistence plugin with its default settings.</summary>
internal sealed class FirecloudApplication(FirecloudNodes nodes)
    : Application(akka => akka.WithFirecloud(nodes.Addresses).WithFirecloudPersistence())
{
    protected override Task<long> CountTaggedAsync(string tag) =>
        PersistenceQuery
            .Get(System)
            .ReadJournalFor<FirecloudReadJournal>(FirecloudReadJournal.Identifier)
            .CurrentEventsByTag(tag, Offset.NoOffset())
            .RunAggregate(0L, (count, _) => count + 1, System.Materializer());
}
