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
    public async Task Client_can_read_and_modify_the_expiration_of_a_key()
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
        Assert.False(
            (await _client.ExpireAsync("expiry", Expiry.After(TimeSpan.FromHours(3)))).Result,
            "ExpireAsync must return false for a key that does not exist."
        );
    }

    [Fact]
    public async Task Update_is_applied_exactly_once_under_concurrent_writes()
    {
        await Task.WhenAll(
            Enumerable
                .Range(0, 8)
                .Select(async _ =>
                {
                    for (var i = 0; i < 10; i++)
                        Assert.True((await _client.UpdateAsync("list", current => (current?.Text ?? "") + "x")).IsDone);
                })
        );
        var list = await _client.UpdateAsync("list", current => current!.Text + "!");
        Assert.Equal(new string('x', 80) + "!", list.Result!.Text);
        Assert.Equal(list.Result.Version, (await _client.GetAsync("list")).Result!.Version);
        Assert.Null((await _client.UpdateAsync("list", _ => null)).Result);
        Assert.Null((await _client.GetAsync("list")).Result);
        Assert.Null((await _client.UpdateAsync("list", _ => null)).Result);
    }

    [Fact]
    public async Task Update_deletes_the_key_when_the_callback_returns_null_from_a_ternary_operator()
    {
        Func<Entry?, StoreValue?>[] deletes =
        [
            current => current is null ? new byte[1] : null,
            current => current is null ? "text" : null,
            current => current is null ? StoreValue.FromString("text") : default(StoreValue?),
        ];
        foreach (var delete in deletes)
        {
            await _client.PutAsync("null result", "v");
            Assert.Null((await _client.UpdateAsync("null result", delete)).Result);
            Assert.Null((await _client.GetAsync("null result")).Result);
        }
    }

    [Fact]
    public async Task Update_throws_when_the_callback_returns_a_default_ReadOnlyMemory()
    {
        await _client.PutAsync("default memory", "v");
        await Assert.ThrowsAsync<ArgumentException>(() =>
            _client.UpdateAsync("default memory", _ => default(ReadOnlyMemory<byte>)).AsTask()
        );
        Assert.Equal("v", (await _client.GetAsync("default memory")).Result!.Text);
        Assert.Equal("", (await _client.UpdateAsync("default memory", current => current!.Value[..0])).Result!.Text);
        Assert.True((await _client.PutAsync("default memory", ReadOnlyMemory<byte>.Empty)).IsDone);
        var absent = (await _client.GetAndPutAsync("lifted memory", "v")).Result.PreviousValue;
        Assert.True((await _client.CompareAndSetAsync("lifted memory", "v", absent)).Result.Swapped);
        Assert.Null((await _client.GetAsync("lifted memory")).Result);
    }

    [Fact]
    public async Task Null_byte_array_is_valid_for_CompareAndSet_but_not_for_Put()
    {
        var (nullArray, oneHour) = (default(byte[])!, Expiry.After(TimeSpan.FromHours(1)));
        Assert.True((await _client.CompareAndSetAsync("null array", nullArray, "v", oneHour)).Result.Swapped);
        Assert.True((await _client.CompareAndSetAsync("null array", "v", nullArray, oneHour)).Result.Swapped);
        await Assert.ThrowsAsync<ArgumentNullException>(() => _client.PutAsync("null array", nullArray).AsTask());
        Assert.Null((await _client.GetAsync("null array")).Result);
    }

    [Fact]
    public async Task Batch_operations_return_one_result_per_key_in_input_order()
    {
        var entries = Enumerable
            .Range(0, 300)
            .Select(i => KeyValuePair.Create<StoreKey, StoreValue>($"many {i}", $"{i}"))
            .ToList();
        Assert.All(await _client.PutManyAsync(entries), a => Assert.True(a.IsDone));
        await _client.DeleteManyAsync(["many 7"]);
        var results = await _client.GetManyAsync([.. entries.Select(e => e.Key), "", new byte[200]]);
        for (var i = 0; i < 300; i++)
            Assert.Equal(i == 7 ? null : $"{i}", results[i].Result?.Text);
        Assert.Contains("empty", Assert.IsType<Refused<Entry?>>(results[300]).Message, StringComparison.Ordinal);
        Assert.Contains("200", Assert.IsType<Refused<Entry?>>(results[301]).Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Scan_returns_each_entry_that_matches_the_prefix_exactly_once()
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
    public async Task PutJson_and_GetJson_round_trip_an_object()
    {
        var order = new Order("tea", 3);
        await _client.PutJsonAsync("order", order, OrderJsonContext.Default.Order);
        Assert.Equal(order, (await _client.GetJsonAsync("order", OrderJsonContext.Default.Order)).Result!.Value);
        Assert.Null((await _client.GetJsonAsync("no order", OrderJsonContext.Default.Order)).Result);
    }

    [Fact]
    public async Task Telemetry_reports_the_operation_name_and_the_error_type()
    {
        var recorded = new ConcurrentBag<string>();
        using var meters = new MeterListener();
        meters.InstrumentPublished = (instrument, listener) =>
        {
            if (instrument.Meter.Name == ClientTelemetry.Name)
                listener.EnableMeasurementEvents(instrument);
        };
        meters.SetMeasurementEventCallback<double>(
            (instrument, seconds, tags, _) =>
                recorded.Add($"{instrument.Name} {seconds > 0} {string.Join(' ', tags.ToArray().Select(t => t.Value))}")
        );
        meters.Start();
        using var activities = new ActivityListener
        {
            ShouldListenTo = source => source.Name == ClientTelemetry.Name,
            Sample = (ref _) => ActivitySamplingResult.AllData,
            ActivityStopped = a => recorded.Add($"{a.Kind} {a.OperationName} {a.GetTagItem("error.type")}"),
        };
        ActivitySource.AddActivityListener(activities);
        await _client.PutAsync("telemetry", "v");
        await _client.GetAsync(new byte[200]);
        Assert.Contains("db.client.operation.duration True firecloud Put", recorded);
        Assert.Contains("db.client.operation.duration True firecloud Get BadRequest", recorded);
        Assert.Contains("Client Put ", recorded);
        Assert.Contains("Client Get BadRequest", recorded);
    }

    [Fact]
    public async Task Trace_context_propagates_from_the_caller_to_the_shard_owner()
    {
        var activities = new ConcurrentBag<Activity>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name is ClientTelemetry.Name or NodeTelemetry.Name or "caller",
            Sample = (ref _) => ActivitySamplingResult.AllDataAndRecorded,
            ActivityStopped = activities.Add,
        };
        ActivitySource.AddActivityListener(listener);
        using var source = new ActivitySource("caller");
        using (var caller = source.StartActivity("caller")!)
        {
            await _client.PutAsync("trace", "v");
            Assert.Same(caller, Activity.Current);
            var client = Assert.Single(activities, a => a.ParentSpanId == caller.SpanId);
            // A request that is redirected or forwarded has a span on each node that it visits.
            var nodeSpans = activities.Where(a => a.ParentSpanId == client.SpanId);
            var owner = nodeSpans.First(a => a.GetTagItem("db.response.status_code") is "Done");
            Assert.Equal((ClientTelemetry.Name, NodeTelemetry.Name), (client.Source.Name, owner.Source.Name));
            Assert.Equal((caller.TraceId, "owner Put"), (owner.TraceId, owner.OperationName));
        }
    }

    [Fact]
    public async Task Client_starts_a_new_trace_when_the_parent_activity_has_already_stopped()
    {
        var activities = new ConcurrentBag<Activity>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name is ClientTelemetry.Name or "ended",
            Sample = (ref _) => ActivitySamplingResult.AllData,
            ActivityStopped = activities.Add,
        };
        ActivitySource.AddActivityListener(listener);
        using var source = new ActivitySource("ended");
        var parent = source.StartActivity("ended")!;
        var background = Task.Run(async () =>
        {
            while (!parent.IsStopped)
                await Task.Yield();
            await _client.GetAsync("ended");
            Assert.Null(Activity.Current);
            await _client.GetAsync("ended");
        });
        parent.Stop();
        await background;
        Assert.Single(activities, a => a.ParentSpanId == parent.SpanId);
    }

    internal sealed record Order(string Product, int Count);

    [JsonSerializable(typeof(Order))]
    internal sealed partial class OrderJsonContext : JsonSerializerContext;
}
