using System.Security.Cryptography;
using System.Text;
using Akka.Persistence.Query;
using Akka.Streams;
using Firecloud.Bench.Stores;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Persistence;

namespace Firecloud.Bench.Persistence;

/// <summary>An application that uses Firecloud's persistence plugin with its default settings.</summary>
internal sealed class FirecloudApplication(FirecloudNodes nodes)
    : Application(akka => akka.WithFirecloud(nodes.Addresses).WithFirecloudPersistence())
{
    /// <summary>Copies the keys of an entity to new IDs until the journal has the given size, and recovers each copy.</summary>
    /// <remarks>Puts are several times as fast as the journal's transactions.</remarks>
    public async Task FillWithCopiesAsync(string id, long events)
    {
        var client = System.Firecloud();
        var head = $"akka/head/{{{id}}}";
        List<KeyValuePair<StoreKey, Entry>> entries = [new(head, (await client.GetAsync(head))!)];
        await foreach (var pair in client.EntriesAsync($"akka/event/{{{id}}}"))
            entries.Add(pair);
        while (Events < events)
        {
            var copy = RandomNumberGenerator.GetHexString(Entity.IgnoredIdLength, lowercase: true) + id[Entity.IgnoredIdLength..];
            await Task.WhenAll(entries.Select(pair => client.PutAsync(Rename(pair.Key.Bytes), Rename(pair.Value.Value.Span))));
            Acknowledged.Add(copy, Acknowledged[id]);
            await RecoverAsync(copy);

            byte[] Rename(ReadOnlySpan<byte> bytes) =>
                Encoding.Latin1.GetBytes(Encoding.Latin1.GetString(bytes).Replace(id, copy, StringComparison.Ordinal));
        }
    }

    protected override Task<long> CountTaggedAsync(string tag) =>
        PersistenceQuery
            .Get(System)
            .ReadJournalFor<FirecloudReadJournal>(FirecloudReadJournal.Identifier)
            .CurrentEventsByTag(tag, Offset.NoOffset())
            .RunAggregate(0L, (count, _) => count + 1, System.Materializer());
}
