// Tests the client features that are built on single operations: expiration, updates, batches, scans, JSON values and telemetry.
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Text.Json.Serialization;
using Firecloud.Actors.Shared;
using Firecloud.Client;
using Xunit;

namespace Firecloud.Tests.Client;

[Collection("Exclusive")]
public sealed partial class ClientFeatureTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public async Task A_value_has_an_expiry_that_can_be_read_changed_and_kept()
    {
        await _client.PutAsync("expiry", "v", Expiry.After(TimeSpan.FromHours(1)));
        var entry = (await _client.GetAsync("expiry")).Result!;
        Assert.InRange(entry.ExpiresAt!.Value - DateTimeOffset.UtcNow, TimeSpan.FromMinutes(59), TimeSpan.FromMinutes(61));
        Assert.True((await _client.ExpireAsync("expiry", Expiry.After(TimeSpan.FromHours(3)))).Result);
        await _client.PutAsync("expiry", "w", Expiry.Same);
        await _client.CompareAndSetAsync("expiry", "w", "x", Expiry.Same);
        entry = (await _client.GetAsync("expiry")).Result!;
        Assert.Equal("x", entry.Text);
        Assert.InRange(entry.ExpiresAt!.Value - DateTimeOffset.UtcNow, TimeSpan.FromMinutes(179), TimeSpan.FromMinutes(181));
        Assert.True((await _client.ExpireAsync("expiry", Expiry.Never)).Result);
        Assert.Null((await _client.GetAsync("expiry")).Result!.ExpiresAt);
        Assert.True((await _client.ExpireAsync("expiry", Expiry.After(TimeSpan.Zero))).Result);
        Assert.Null((await _client.GetAsync("expiry")).Result);
        Assert.False((await _client.ExpireAsync("expiry", Expiry.After(TimeSpan.FromHours(3)))).Result, "ExpireAsync must return false for a key that does not exist.");
    }

    [Fact]
    public async Task An_update_is_done_once_whoever_writes_meanwhile()
    {
        await Task.WhenAll(
            Enumerable
                .Range(0, 8)
                .Select(async _ =>
                {
                    for (var i = 0; i < 10; i++)
                        Assert.True((await _client.UpdateAsync("list", old => (old?.Text ?? "") + "x")).IsDone);
                })
        );
        var list = await _client.UpdateAsync("list", old => old!.Text + "!");
        Assert.Equal(new string('x', 80) + "!", list.Result!.Text);
        Assert.Equal(list.Result.Version, (await _client.GetAsync("list")).Result!.Version);
        Assert.Null((await _client.UpdateAsync("list", _ => null)).Result);
        Assert.Null((await _client.GetAsync("list")).Result);
        Assert.Null((await _client.UpdateAsync("list", _ => null)).Result);
    }

    [Fact]
    public async Task Update_deletes_the_key_when_a_conditional_expression_returns_null()
    {
        Func<Entry?, StoreValue?>[] deletes =
        [
            old => old is null ? new byte[1] : null,
            old => old is null ? "text" : null,
            old => old is null ? StoreValue.FromString("text") : default(StoreValue?),
        ];
        foreach (var delete in deletes)
        {
            await _client.PutAsync("null result", "v");
            Assert.Null((await _client.UpdateAsync("null result", delete)).Result);
            Assert.Null((await _client.GetAsync("null result")).Result);
        }
    }

    [Fact]
    public async Task Update_rejects_default_memory_because_it_may_be_a_converted_null()
    {
        await _client.PutAsync("default memory", "v");
        await Assert.ThrowsAsync<ArgumentException>(() =>
            _client.UpdateAsync("default memory", _ => default(ReadOnlyMemory<byte>)).AsTask()
        );
        Assert.Equal("v", (await _client.GetAsync("default memory")).Result!.Text);
        Assert.Equal("", (await _client.UpdateAsync("default memory", old => old!.Value[..0])).Result!.Text);
        Assert.True((await _client.PutAsync("default memory", ReadOnlyMemory<byte>.Empty)).IsDone);
        var absent = (await _client.PutReturningOldAsync("lifted memory", "v")).Result.Old;
        Assert.True((await _client.CompareAndSetAsync("lifted memory", "v", absent)).Result.Swapped);
        Assert.Null((await _client.GetAsync("lifted memory")).Result);
    }

    [Fact]
    public async Task CompareAndSet_treats_a_null_array_as_absent_and_Put_rejects_it()
    {
        var (none, hour) = (default(byte[])!, Expiry.After(TimeSpan.FromHours(1)));
        Assert.True((await _client.CompareAndSetAsync("null array", none, "v", hour)).Result.Swapped);
        Assert.True((await _client.CompareAndSetAsync("null array", "v", none, hour)).Result.Swapped);
        await Assert.ThrowsAsync<ArgumentNullException>(() => _client.PutAsync("null array", none).AsTask());
        Assert.Null((await _client.GetAsync("null array")).Result);
    }

    [Fact]
    public async Task Many_keys_have_an_answer_each_in_their_order()
    {
        var entries = Enumerable
            .Range(0, 300)
            .Select(i => KeyValuePair.Create<StoreKey, StoreValue>($"many {i}", $"{i}"))
            .ToList();
        Assert.All(await _client.PutManyAsync(entries), a => Assert.True(a.IsDone));
        await _client.DeleteManyAsync(["many 7"]);
        var got = await _client.GetManyAsync([.. entries.Select(e => e.Key), "", new byte[200]]);
        for (var i = 0; i < 300; i++)
            Assert.Equal(i == 7 ? null : $"{i}", got[i].Result?.Text);
        Assert.Contains("empty", Assert.IsType<Refused<Entry?>>(got[300]).Message, StringComparison.Ordinal);
        Assert.Contains("200", Assert.IsType<Refused<Entry?>>(got[301]).Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_scan_finds_each_key_of_a_prefix_once_with_its_value()
    {
        var local = fixture.Local;
        var entries = Enumerable
            .Range(0, 600)
            .Select(i => KeyValuePair.Create<StoreKey, StoreValue>($"scan {i}", $"{i}"))
            .ToList();
        Assert.All(await _client.PutManyAsync(entries), a => Assert.True(a.IsDone));
        await _client.PutAsync("scarf", "v");
        foreach (var client in (FirecloudClient[])[_client, local])
        {
            var found = new List<string>();
            await foreach (var (key, entry) in client.EntriesAsync("scan "))
            {
                Assert.Equal($"scan {entry.Text}", key.Text);
                found.Add(entry.Text);
            }
            Assert.Equal(Enumerable.Range(0, 600).Select(i => $"{i}").Order(), found.Order());
        }
        await foreach (var key in _client.KeysAsync("none of these"))
            Assert.Fail($"{key}");
    }

    [Fact]
    public async Task Values_may_be_json()
    {
        var order = new Order("tea", 3);
        await _client.PutJsonAsync("order", order, Json.Default.Order);
        Assert.Equal(order, (await _client.GetJsonAsync("order", Json.Default.Order)).Result!.Value);
        Assert.Null((await _client.GetJsonAsync("no order", Json.Default.Order)).Result);
    }

    [Fact]
    public async Task Telemetry_names_operations_and_what_went_wrong()
    {
        var told = new ConcurrentBag<string>();
        using var meters = new MeterListener();
        meters.InstrumentPublished = (instrument, listener) =>
        {
            if (instrument.Meter.Name == ClientTelemetry.Name)
                listener.EnableMeasurementEvents(instrument);
        };
        meters.SetMeasurementEventCallback<double>(
            (instrument, seconds, tags, _) =>
                told.Add($"{instrument.Name} {seconds > 0} {string.Join(' ', tags.ToArray().Select(t => t.Value))}")
        );
        meters.Start();
        using var activities = new ActivityListener
        {
            ShouldListenTo = source => source.Name == ClientTelemetry.Name,
            Sample = (ref _) => ActivitySamplingResult.AllData,
            ActivityStopped = a => told.Add($"{a.Kind} {a.OperationName} {a.GetTagItem("error.type")}"),
        };
        ActivitySource.AddActivityListener(activities);
        await _client.PutAsync("telemetry", "v");
        await _client.GetAsync(new byte[200]);
        Assert.Contains("db.client.operation.duration True firecloud Put", told);
        Assert.Contains("db.client.operation.duration True firecloud Get BadRequest", told);
        Assert.Contains("Client Put ", told);
        Assert.Contains("Client Get BadRequest", told);
    }

    [Fact]
    public async Task One_trace_shows_the_caller_the_client_and_the_owner()
    {
        var seen = new ConcurrentBag<Activity>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name is ClientTelemetry.Name or NodeTelemetry.Name or "caller",
            Sample = (ref _) => ActivitySamplingResult.AllDataAndRecorded,
            ActivityStopped = seen.Add,
        };
        ActivitySource.AddActivityListener(listener);
        using var source = new ActivitySource("caller");
        using (var caller = source.StartActivity("caller")!)
        {
            await _client.PutAsync("trace", "v");
            Assert.Same(caller, Activity.Current);
            var client = Assert.Single(seen, a => a.ParentSpanId == caller.SpanId);
            // The first node that received the request may have redirected or forwarded the request, so there can be several
            // spans.
            var answers = seen.Where(a => a.ParentSpanId == client.SpanId);
            var owner = answers.First(a => a.GetTagItem("db.response.status_code") is "Done");
            Assert.Equal((ClientTelemetry.Name, NodeTelemetry.Name), (client.Source.Name, owner.Source.Name));
            Assert.Equal((caller.TraceId, "owner Put"), (owner.TraceId, owner.OperationName));
        }
    }

    [Fact]
    public async Task What_goes_on_after_its_request_has_ended_has_traces_of_its_own()
    {
        var seen = new ConcurrentBag<Activity>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name is ClientTelemetry.Name or "ended",
            Sample = (ref _) => ActivitySamplingResult.AllData,
            ActivityStopped = seen.Add,
        };
        ActivitySource.AddActivityListener(listener);
        using var source = new ActivitySource("ended");
        var ended = source.StartActivity("ended")!;
        var background = Task.Run(async () =>
        {
            while (!ended.IsStopped)
                await Task.Yield();
            await _client.GetAsync("ended");
            Assert.Null(Activity.Current);
            await _client.GetAsync("ended");
        });
        ended.Stop();
        await background;
        Assert.Single(seen, a => a.ParentSpanId == ended.SpanId);
    }

    internal sealed record Order(string What, int Count);

    [JsonSerializable(typeof(Order))]
    internal sealed partial class Json : JsonSerializerContext;
}
