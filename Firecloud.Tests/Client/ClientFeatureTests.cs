// Tests the client features that are built on single operations: expiration, updates, batches, scans and telemetry.
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Metrics;
using Firecloud.Actors.Runtime;
using Firecloud.Client;
using Xunit;

namespace Firecloud.Tests.Client;

[Collection("Exclusive")]
public sealed class ClientFeatureTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public async Task Client_can_read_and_modify_the_expiration_of_a_key()
    {
        await _client.PutAsync("expiry", "v", Expiry.After(TimeSpan.FromHours(1)));
        var entry = (await _client.GetAsync("expiry"))!;
        Assert.InRange(entry.ExpiresAt!.Value - DateTimeOffset.UtcNow, TimeSpan.FromMinutes(59), TimeSpan.FromMinutes(61));
        Assert.True(await _client.ExpireAsync("expiry", Expiry.After(TimeSpan.FromHours(3))));
        await _client.PutAsync("expiry", "w", Expiry.Keep);
        await _client.CompareAndSetAsync("expiry", "w", "x", Expiry.Keep);
        entry = (await _client.GetAsync("expiry"))!;
        Assert.Equal("x", entry.Text);
        Assert.InRange(entry.ExpiresAt!.Value - DateTimeOffset.UtcNow, TimeSpan.FromMinutes(179), TimeSpan.FromMinutes(181));
        Assert.True(await _client.ExpireAsync("expiry", Expiry.Never));
        Assert.Null((await _client.GetAsync("expiry"))!.ExpiresAt);
        Assert.True(await _client.ExpireAsync("expiry", Expiry.At(DateTimeOffset.UnixEpoch)));
        Assert.Null(await _client.GetAsync("expiry"));
        Assert.False(
            await _client.ExpireAsync("expiry", Expiry.After(TimeSpan.FromHours(3))),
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
                        await _client.UpdateAsync("list", current => EntryChange.Set($"{current?.Text}x"));
                })
        );
        var list = await _client.UpdateAsync("list", current => EntryChange.Set($"{current!.Text}!"));
        Assert.Equal(new string('x', 80) + "!", list!.Text);
        Assert.Equal(list.Version, (await _client.GetAsync("list"))!.Version);
        Assert.Null(await _client.UpdateAsync("list", _ => EntryChange.Delete));
        Assert.Null(await _client.GetAsync("list"));
        Assert.Null(await _client.UpdateAsync("list", _ => EntryChange.Delete));
    }

    [Fact]
    public async Task Update_sets_deletes_or_keeps_the_value_as_the_callback_specifies()
    {
        var version = await _client.PutAsync("explicit", "v");
        var kept = await _client.UpdateAsync("explicit", _ => EntryChange.None);
        Assert.Equal(("v", version), (kept!.Text, kept.Version));
        Assert.Equal(kept, await _client.UpdateAsync("explicit", _ => default));
        Assert.Equal(kept, await _client.GetAsync("explicit"));

        var emptied = await _client.UpdateAsync("explicit", current => EntryChange.Set(current!.Value[..0]));
        Assert.Equal("", emptied!.Text);
        Assert.Equal(emptied, await _client.GetAsync("explicit"));

        Assert.Null(await _client.UpdateAsync("explicit", _ => EntryChange.Delete));
        Assert.Null(await _client.UpdateAsync("explicit", _ => EntryChange.None));
        Assert.Null(await _client.GetAsync("explicit"));
    }

    [Fact]
    public async Task Update_writes_nothing_when_the_callback_throws_or_sets_a_null_value()
    {
        var version = await _client.PutAsync("null result", "v");
        Func<Entry?, EntryChange>[] setsNull =
        [
            _ => EntryChange.Set(default(string)!),
            _ => EntryChange.Set(default(byte[])!),
            _ => EntryChange.Set(default),
        ];
        foreach (var update in setsNull)
            await Assert.ThrowsAsync<ArgumentNullException>(() => _client.UpdateAsync("null result", update));
        await Assert.ThrowsAsync<FormatException>(() => _client.UpdateAsync("null result", _ => throw new FormatException()));
        Assert.Equal(version, (await _client.GetAsync("null result"))!.Version);
    }

    [Fact]
    public async Task Batch_operations_return_one_result_per_key_in_input_order()
    {
        var entries = Enumerable
            .Range(0, 300)
            .Select(i => KeyValuePair.Create<StoreKey, StoreValue>($"many {i}", $"{i}"))
            .ToList();
        var versions = await _client.PutManyAsync(entries);
        Assert.Equal(1, await _client.DeleteManyAsync(["many 7", "many absent"]));
        var results = await _client.GetManyAsync(entries.Select(e => e.Key));
        Assert.Equal(300, results.Count);
        for (var i = 0; i < 300; i++)
            Assert.Equal(i == 7 ? null : new Entry(entries[i].Value.Bytes, versions[i]), results[i]);
        var empty = await Assert.ThrowsAsync<ArgumentException>(() => _client.GetManyAsync(["many 1", ""]));
        Assert.Contains("empty", empty.Message, StringComparison.Ordinal);
        var tooLong = await Assert.ThrowsAsync<FirecloudRefusedException>(() => _client.GetManyAsync(["many 1", new byte[200]]));
        Assert.Contains("200", tooLong.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Scan_returns_each_entry_that_matches_the_prefix_exactly_once()
    {
        var local = fixture.Local;
        var entries = Enumerable
            .Range(0, 600)
            .Select(i => KeyValuePair.Create<StoreKey, StoreValue>($"scan {i}", $"{i}"))
            .ToList();
        await _client.PutManyAsync(entries);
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
        await _client.GetAsync(new byte[200]).AsResult();
        Assert.Contains("db.client.operation.duration True firecloud Put", recorded);
        Assert.Contains("db.client.operation.duration True firecloud Get InvalidRequest", recorded);
        Assert.Contains("Client Put ", recorded);
        Assert.Contains("Client Get InvalidRequest", recorded);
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
}
