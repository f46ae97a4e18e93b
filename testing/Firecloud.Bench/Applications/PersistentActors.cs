using System.Diagnostics;
using Akka.Actor;
using Akka.Hosting;
using Firecloud.Bench.Runner;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Bench.Applications;

/// <summary>An actor system in this process whose entities use one Akka.Persistence plugin.</summary>
internal abstract class PersistentActors : IAsyncDisposable
{
    private const int EventsPerPreloadWrite = 100;

    private static readonly TimeSpan MaxWait = TimeSpan.FromMinutes(15);

    private readonly IHost _host;
    private string? _replayedId;

    protected PersistentActors(Action<AkkaConfigurationBuilder> addPlugin)
    {
        var builder = Microsoft.Extensions.Hosting.Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddAkka("bench", akka => addPlugin(akka.AddHocon("akka.loglevel = WARNING", HoconAddMode.Prepend)));
        _host = builder.Build();
    }

    protected ActorSystem System => _host.Services.GetRequiredService<ActorSystem>();

    public async Task<IAsyncDisposable> StartAsync()
    {
        await _host.StartAsync();
        return this;
    }

    /// <summary>Lets new entities persist one event at a time, and then verifies the journal.</summary>
    public async Task<Sample> PersistAsync(int count, string? tag, WorkMeter meter, TimeSpan time)
    {
        string[] ids = [.. Enumerable.Range(0, count).Select(_ => CreateId())];
        var entities = await Task.WhenAll(ids.Select(id => StartEntityAsync(id, expectedEvents: 0)));
        long[] events = [];
        var sample = await meter.MeasureAsync(async () =>
        {
            var end = Stopwatch.GetTimestamp() + (long)(time.TotalSeconds * Stopwatch.Frequency);
            events = await Task.WhenAll(entities.Select(entity => WriteAsync(entity, new(1, long.MaxValue, end, tag))));
            return events.Sum();
        });
        await Task.WhenAll(ids.Zip(events, RecoverAsync));
        if (tag is not null && await CountTaggedAsync(tag) is var tagged && tagged != events.Sum())
            throw new InvalidDataException($"The tag {tag} has {tagged} events, but {events.Sum()} were acknowledged.");
        return sample;
    }

    /// <summary>Repeatedly recovers an entity with the given number of events, which the first call writes.</summary>
    public async Task<Sample> ReplayAsync(int events, WorkMeter meter, TimeSpan time)
    {
        if (_replayedId is null)
        {
            _replayedId = CreateId();
            var entity = await StartEntityAsync(_replayedId, expectedEvents: 0);
            await WriteAsync(entity, new(EventsPerPreloadWrite, events, long.MaxValue, null));
            await OnPreloadedAsync();
        }
        return await meter.MeasureAsync(async () =>
        {
            long replayed = 0;
            for (var clock = Stopwatch.StartNew(); clock.Elapsed < time; replayed += events)
                await RecoverAsync(_replayedId, events);
            return replayed;
        });
    }

    public async ValueTask DisposeAsync()
    {
        await _host.StopAsync();
        _host.Dispose();
    }

    protected abstract Task<long> CountTaggedAsync(string tag);

    protected virtual Task OnPreloadedAsync() => Task.CompletedTask;

    private static string CreateId() => Guid.NewGuid().ToString("N");

    private async Task RecoverAsync(string id, long expectedEvents) => System.Stop(await StartEntityAsync(id, expectedEvents));

    private async Task<IActorRef> StartEntityAsync(string id, long expectedEvents)
    {
        var recovered = new TaskCompletionSource<long>(TaskCreationOptions.RunContinuationsAsynchronously);
        var entity = System.ActorOf(Props.Create<Entity>(id, recovered));
        var events = await recovered.Task.WaitAsync(MaxWait);
        return events == expectedEvents
            ? entity
            : throw new InvalidDataException($"{id} replayed {events} events, but {expectedEvents} were acknowledged.");
    }

    private async Task<long> WriteAsync(IActorRef entity, Entity.Write write)
    {
        entity.Tell(write, ActorRefs.NoSender);
        var events = await write.Result.Task.WaitAsync(MaxWait);
        System.Stop(entity);
        return events;
    }
}
