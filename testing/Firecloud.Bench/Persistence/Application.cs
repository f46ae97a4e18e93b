using System.Diagnostics;
using Akka.Actor;
using Akka.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Bench.Persistence;

/// <summary>An actor system in this process whose entities use one Akka.Persistence plugin.</summary>
internal abstract class Application : IAsyncDisposable
{
    private const int EventsPerPreloadWrite = 100;

    private static readonly TimeSpan MaxWait = TimeSpan.FromMinutes(15);

    private readonly IHost _host;

    protected Application(Action<AkkaConfigurationBuilder> addPlugin)
    {
        var builder = Microsoft.Extensions.Hosting.Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddAkka("bench", akka => addPlugin(akka.AddHocon("akka.loglevel = WARNING", HoconAddMode.Prepend)));
        _host = builder.Build();
    }

    /// <summary>Gets the number of events in the journal.</summary>
    public long Events => Acknowledged.Values.Sum();

    /// <summary>Gets the number of stored events of each entity.</summary>
    protected Dictionary<string, long> Acknowledged { get; } = [];

    protected ActorSystem System => _host.Services.GetRequiredService<ActorSystem>();

    public async Task<IAsyncDisposable> StartAsync()
    {
        await _host.StartAsync();
        return this;
    }

    /// <summary>Creates an entity with the given number of events, unless it exists.</summary>
    public async Task PreloadAsync(string id, int events)
    {
        if (Acknowledged.ContainsKey(id))
            return;
        await WriteAsync([id], [await StartEntityAsync(id)], () => new(EventsPerPreloadWrite, events, long.MaxValue, null));
        await OnPreloadedAsync();
    }

    /// <summary>Lets new entities persist one event at a time, verifies the journal, and returns the events per second.</summary>
    public async Task<double> PersistAsync(string[] ids, string? tag, TimeSpan time)
    {
        var entities = await Task.WhenAll(ids.Select(StartEntityAsync));
        var start = Stopwatch.GetTimestamp();
        var end = start + (long)(time.TotalSeconds * Stopwatch.Frequency);
        var events = await WriteAsync(ids, entities, () => new Entity.Write(1, long.MaxValue, end, tag));
        var rate = events / Stopwatch.GetElapsedTime(start).TotalSeconds;
        foreach (var id in ids)
            await RecoverAsync(id);
        if (tag is not null && await CountTaggedAsync(tag) is var tagged && tagged != events)
            throw new InvalidDataException($"The tag {tag} has {tagged} events, but {events} were acknowledged.");
        return rate;
    }

    /// <summary>Starts an entity, and returns the time until it has replayed all its acknowledged events.</summary>
    public async Task<TimeSpan> RecoverAsync(string id)
    {
        var start = Stopwatch.GetTimestamp();
        System.Stop(await StartEntityAsync(id));
        return Stopwatch.GetElapsedTime(start);
    }

    public async ValueTask DisposeAsync()
    {
        await _host.StopAsync();
        _host.Dispose();
    }

    protected abstract Task<long> CountTaggedAsync(string tag);

    protected virtual Task OnPreloadedAsync() => Task.CompletedTask;

    private async Task<IActorRef> StartEntityAsync(string id)
    {
        var expected = Acknowledged.GetValueOrDefault(id);
        var recovered = new TaskCompletionSource<long>(TaskCreationOptions.RunContinuationsAsynchronously);
        var entity = System.ActorOf(Props.Create<Entity>(id, recovered));
        var events = await recovered.Task.WaitAsync(MaxWait);
        return events == expected
            ? entity
            : throw new InvalidDataException($"{id} replayed {events} events, but {expected} were acknowledged.");
    }

    private async Task<long> WriteAsync(string[] ids, IActorRef[] entities, Func<Entity.Write> createWrite)
    {
        var results = entities.Select(entity =>
        {
            var write = createWrite();
            entity.Tell(write, ActorRefs.NoSender);
            return write.Result.Task;
        });
        var counts = await Task.WhenAll(results).WaitAsync(MaxWait);
        foreach (var (id, entity, count) in ids.Zip(entities, counts))
        {
            Acknowledged[id] = count;
            System.Stop(entity);
        }
        return counts.Sum();
    }
}
