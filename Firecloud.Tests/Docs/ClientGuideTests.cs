using Firecloud.Client;
using Firecloud.Tests.Client;
using Microsoft.Extensions.Logging.Abstractions;
using Xunit;

namespace Firecloud.Tests.Docs;

/// <summary>Runs the code samples of the client guide and of the client package's README.</summary>
public sealed class ClientGuideTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public async Task Package_readme_sample_stores_an_expiring_value_and_releases_the_lock()
    {
        await ClientGuide.RunReadmeAsync(fixture.Cluster.GetEndpoint(0));
        Assert.True(await _client.GetAsync("greeting") is { Text: "hello", ExpiresAt: not null });
        await using var held = await _client.TryLockAsync("report");
        Assert.NotNull(held);
    }

    [Fact]
    public async Task Connection_sample_reads_its_write_when_the_connection_string_has_settings()
    {
        var connectionString = $"{fixture.Cluster.GetEndpoint(0)},{fixture.Cluster.GetEndpoint(1)},operationTimeout=30s";
        Assert.Equal("hello", await ClientGuide.ConnectAsync(connectionString, NullLoggerFactory.Instance));
    }

    [Theory]
    [InlineData(1, "saved")]
    [InlineData(101, "not saved (InvalidRequest)")] // The fixture limits keys to 100 bytes.
    public async Task Failure_samples_report_the_same_outcome_with_and_without_exceptions(int keyLength, string expected)
    {
        Assert.Equal(expected, await ClientGuide.SaveAsync(_client, new string('k', keyLength)));
        Assert.Equal(expected, await ClientGuide.SaveWithoutExceptionsAsync(_client, new string('k', keyLength)));
    }

    [Fact]
    public async Task Timeout_sample_throws_only_when_its_token_is_cancelled()
    {
        Assert.Null(await ClientGuide.ReadWithTimeoutAsync(_client, CancellationToken.None));
        var cancelled = new CancellationToken(canceled: true);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => ClientGuide.ReadWithTimeoutAsync(_client, cancelled));
    }

    [Fact]
    public async Task Scan_samples_count_a_range_and_continue_after_a_cursor()
    {
        await _client.PutManyAsync([new("event:2026-02-28", "a"), new("event:2026-03-01", "b"), new("event:2026-04-01", "c")]);
        Assert.Equal(1, await ClientGuide.ScanAsync(_client));
        var (count, cursor) = await ClientGuide.ReadPageAsync(_client, null);
        Assert.Equal(2, count);
        Assert.Equal((1, null), await ClientGuide.ReadPageAsync(_client, cursor));
    }

    [Fact]
    public async Task Expiration_sample_leaves_both_keys_with_an_expiration()
    {
        Assert.True(await ClientGuide.ExpireAsync(_client) is { Text: "ada", ExpiresAt: not null });
        Assert.True(await _client.GetAsync("token") is { Text: "second", ExpiresAt: not null });
    }

    [Fact]
    public async Task Compare_and_set_sample_succeeds_for_an_absent_and_for_an_existing_key()
    {
        Assert.True(await ClientGuide.TakeOwnershipAsync(_client));
        Assert.True(await ClientGuide.TakeOwnershipAsync(_client));
    }

    [Theory]
    [InlineData("queued", "running")]
    [InlineData("running", "running")]
    [InlineData("finished", null)]
    public async Task Update_sample_sets_keeps_or_deletes_the_key(string before, string? after)
    {
        await _client.PutAsync("job:7", before);
        Assert.Equal(after, (await ClientGuide.AdvanceJobAsync(_client))?.Text);
        Assert.Equal(after, (await _client.GetAsync("job:7"))?.Text);
    }

    [Fact]
    public async Task Rate_counter_sample_rejects_calls_above_the_limit_and_does_not_extend_its_window()
    {
        Assert.True(await ClientGuide.IsCallAllowedAsync(_client, "ada"));
        var windowEnd = (await _client.GetAsync("calls:ada"))?.ExpiresAt;
        Assert.NotNull(windowEnd);
        await _client.IncrementAsync("calls:ada", 98);
        Assert.True(await ClientGuide.IsCallAllowedAsync(_client, "ada"));
        Assert.False(await ClientGuide.IsCallAllowedAsync(_client, "ada"));
        Assert.Equal(windowEnd, (await _client.GetAsync("calls:ada"))?.ExpiresAt);
    }

    [Fact]
    public async Task Hash_sample_reads_the_fields_that_it_wrote() =>
        Assert.Equal("Ada, logins: 1", await ClientGuide.UseHashAsync(_client));

    [Fact]
    public async Task Json_sample_stores_the_final_state_of_the_order()
    {
        Assert.True(await ClientGuide.UseJsonAsync(_client));
        Assert.Equal("""{"state":"shipped","items":3}""", (await _client.GetAsync("order:1"))?.Text);
    }

    [Fact]
    public async Task View_sample_writes_below_its_prefix()
    {
        await ClientGuide.UseViewsAsync(_client);
        Assert.NotNull(await _client.GetAsync("t/acme/orders/1"));
        Assert.Equal("1", (await _client.GetAsync("t/acme/order count"))?.Text);
    }

    [Fact]
    public async Task Version_sample_succeeds_with_a_parsed_version() => Assert.True(await ClientGuide.UseVersionAsync(_client));

    [Fact]
    public async Task Batch_sample_reads_and_deletes_the_keys_that_exist()
    {
        var (entries, deleted) = await ClientGuide.UseBatchesAsync(_client);
        Assert.Equal(["1", "2", null], entries.Select(entry => entry?.Text));
        Assert.Equal(2, deleted);
    }
}
