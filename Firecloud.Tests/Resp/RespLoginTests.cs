// Tests how the Redis protocol server protects itself against clients that have not authenticated.
using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net;
using System.Text;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Connections;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespLoginTests
{
    private static readonly IPAddress LegitimateAddress = IPAddress.Parse("192.0.2.1");
    private static readonly IPAddress AttackerAddress = IPAddress.Parse("192.0.2.66");

    // Each password check blocks until the test releases it, so the test does not depend on timing.
    [Fact]
    public async Task PasswordCheckQueue_delays_a_login_by_at_most_one_check_during_a_flood_from_another_address()
    {
        var (checks, order, gate) = (new PasswordCheckQueue(), new ConcurrentQueue<string>(), new SemaphoreSlim(0));
        var (legitimate, attacker) = (new LoginSource("legitimate"), new LoginSource("attacker"));
        var flood = Enumerable.Range(0, 16).Select(i => Enqueue(attacker, $"guess {i}")).ToList();
        var login = Enqueue(legitimate, "honest");
        Assert.NotNull(login);
        gate.Release(flood.Count + 1);
        Assert.True(await login);
        await Task.WhenAll(flood.OfType<Task<bool>>());
        Assert.InRange(order.ToList().IndexOf("honest"), 0, 1);

        Task<bool>? Enqueue(LoginSource source, string password) =>
            checks.TryEnqueueAsync(password, source, () => Check(password));

        bool Check(string password)
        {
            gate.Wait();
            order.Enqueue(password);
            return password == "honest";
        }
    }

    [Fact]
    public async Task PasswordCheckQueue_does_not_starve_a_login_during_a_flood_from_many_addresses()
    {
        var (checks, order, gate) = (new PasswordCheckQueue(), new ConcurrentQueue<string>(), new SemaphoreSlim(0));
        var legitimate = new LoginSource("legitimate");
        gate.Release(3);
        foreach (var before in new[] { legitimate, new LoginSource("attacker"), new LoginSource("attacker") })
            await Enqueue(before, $"before {order.Count}")!;
        var flood = Enumerable
            .Range(1, PasswordCheckQueue.MaxWaiting - 1)
            .Select(i => Enqueue(new LoginSource("attacker"), $"guess {i}"))
            .ToList();
        var login = Enqueue(legitimate, "honest");
        Assert.NotNull(login);
        // The attacker continues from new source addresses. These attempts must not starve the legitimate login that is already
        // queued.
        var later = Enumerable.Range(0, 20).Select(i => Enqueue(new LoginSource("attacker"), $"later {i}")).ToList();
        Assert.Contains(null, later);
        gate.Release(1000);
        Assert.True(await login);
        await Task.WhenAll(flood.Concat(later).OfType<Task<bool>>());
        Assert.InRange(order.ToList().IndexOf("honest"), 3, 4);

        Task<bool>? Enqueue(LoginSource source, string password) =>
            checks.TryEnqueueAsync(password, source, () => Check(password));

        bool Check(string password)
        {
            gate.Wait();
            order.Enqueue(password);
            return password == "honest";
        }
    }

    [Fact]
    public async Task PasswordCheckQueue_does_not_run_duplicate_checks()
    {
        var (checks, done, gate) = (new PasswordCheckQueue(), new ConcurrentQueue<string>(), new SemaphoreSlim(0));
        var logins = Enumerable.Range(0, 100).Select(i => Enqueue(i % 2 == 0 ? "first" : "shared")).ToList();
        gate.Release(logins.Count);
        await Task.WhenAll(logins);
        Assert.Equal(["first", "shared"], done);

        Task<bool> Enqueue(string password) => checks.TryEnqueueAsync(password, new LoginSource("legitimate"), () =>
            {
                gate.Wait();
                done.Enqueue(password);
                return true;
            })!;
    }

    [Fact]
    public async Task Failed_logins_cause_exponential_backoff_only_for_their_source_address()
    {
        var time = new FakeTimeProvider();
        var users = new UserRegistry(
            new UserTable([
                new UserSettings("default", [PasswordHash.Create("open sesame"u8.ToArray(), 1000)], AccessLevel.Admin, []),
            ]),
            time
        );
        Assert.NotNull((await LogInAsync("open sesame", IPAddress.Parse("192.0.2.2"))).User);
        // Repeating the same wrong password does not count as an additional guess.
        for (var i = 0; i < 100; i++)
            Assert.Equal(LoginErrors.WrongPassword, (await LogInAsync("old password", AttackerAddress)).Error);
        for (var i = 1; i < LoginSource.FailuresBeforeThrottling + 1; i++)
            Assert.Equal(LoginErrors.WrongPassword, (await LogInAsync($"guess {i}", AttackerAddress)).Error);
        Assert.Equal(
            $"BUSY Too many failed logins from {AttackerAddress}. Retry in 200 ms.",
            (await LogInAsync("another guess", AttackerAddress)).Error
        );
        // During the backoff, the server rejects even the correct password. Otherwise, an attacker could keep guessing.
        Assert.StartsWith("BUSY ", (await LogInAsync("open sesame", AttackerAddress)).Error, StringComparison.Ordinal);
        Assert.NotNull((await LogInAsync("open sesame", LegitimateAddress)).User);
        for (var backoffMs = 200; backoffMs < 5000; backoffMs *= 2)
        {
            time.Advance(TimeSpan.FromMilliseconds(backoffMs));
            Assert.Equal(LoginErrors.WrongPassword, (await LogInAsync($"guess after {backoffMs}", AttackerAddress)).Error);
            Assert.Contains(
                $" {Math.Min(5000, 2 * backoffMs)} ms",
                (await LogInAsync("too soon", AttackerAddress)).Error,
                StringComparison.Ordinal
            );
        }
        time.Advance(TimeSpan.FromSeconds(5));
        Assert.NotNull((await LogInAsync("open sesame", AttackerAddress)).User);

        Task<LoginResult> LogInAsync(string password, IPAddress from) =>
            users.LogInAsync("default", Encoding.UTF8.GetBytes(password), from, null, _ => { }, CancellationToken.None);
    }

    [Fact]
    public async Task ClientInput_cancels_a_pending_login_when_the_client_disconnects_or_exceeds_the_input_limit()
    {
        foreach (var disconnects in new[] { false, true })
        {
            var pipe = new Pipe(new PipeOptions(pauseWriterThreshold: 1 << 20, resumeWriterThreshold: 1 << 19));
            var input = new ClientInput(pipe.Reader);
            var pendingLogin = input.RunWhileReadingAsync(async cancellation =>
            {
                await Task.Delay(Timeout.Infinite, cancellation);
                return 0;
            });
            await pipe.Writer.WriteAsync(new byte[ClientInput.MaxUnauthenticatedBytes]);
            Assert.False(pendingLogin.IsCompleted);
            if (disconnects)
                await pipe.Writer.CompleteAsync();
            else
                await pipe.Writer.WriteAsync(new byte[1]);
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => pendingLogin);
        }
    }

    [Fact]
    public async Task ClientInput_preserves_data_received_during_a_pending_login()
    {
        var pipe = new Pipe();
        var input = new ClientInput(pipe.Reader);
        var response = new TaskCompletionSource<int>();
        var pendingLogin = input.RunWhileReadingAsync(_ => response.Task);
        await pipe.Writer.WriteAsync("one two"u8.ToArray());
        response.SetResult(7);
        Assert.Equal(7, await pendingLogin);
        var all = (await input.ReadAsync()).Buffer;
        Assert.Equal("one two", Encoding.ASCII.GetString(all));
        input.Advance(all, all.Slice(4), hasMore: true, isUnauthenticated: false);
        all = (await input.ReadAsync()).Buffer;
        Assert.Equal("two", Encoding.ASCII.GetString(all));
        input.Advance(all, all.Slice(3), hasMore: false, isUnauthenticated: false);
        var next = input.ReadAsync();
        Assert.False(next.IsCompleted);
        await pipe.Writer.WriteAsync("three"u8.ToArray());
        Assert.Equal("three", Encoding.ASCII.GetString((await next).Buffer));
    }

    [Fact]
    public async Task Login_timeout_leaves_time_to_read_a_login_after_a_process_pause()
    {
        var (hash, time) = (PasswordHash.Create("open sesame"u8.ToArray(), 1000), new FakeTimeProvider());
        await using var cluster = await InProcessCluster.StartWithRespAsync($"users = [\"default {hash} admin\"]", 1);
        await using var server = await RespServer.StartAsync(cluster.System(0), cluster.Node(0), time: time);
        await using var client = await RespTestClient.ConnectAsync(server.Address.Port);
        await using var silent = await RespTestClient.ConnectAsync(server.Address.Port);
        Assert.StartsWith("-NOAUTH", await client.ExecuteAsync("GET", "k"), StringComparison.Ordinal);
        Assert.StartsWith("-NOAUTH", await silent.ExecuteAsync("GET", "k"), StringComparison.Ordinal);

        time.Advance(TimeSpan.FromMinutes(2));
        Assert.Equal("+OK", await client.ExecuteAsync("AUTH", "open sesame"));
        time.Advance(TimeSpan.FromSeconds(1));

        Assert.Null(await silent.ReadAsync());
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
    }

    [Fact]
    public async Task Unauthenticated_connections_have_a_separate_limit_and_a_login_timeout()
    {
        var hash = PasswordHash.Create("open sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"users = [\"default {hash} admin\", \"other {hash} read\"], max-unauthenticated-connections = 4, "
                + "max-clients = 2, login-timeout = 2 s",
            2,
            1
        );
        await using var client = await LogInAsync();
        var unauthenticatedClients = new List<RespTestClient>();
        for (var i = 0; i < 20; i++)
        {
            unauthenticatedClients.Add(await cluster.ConnectAsync());
            // Wait for a response before opening the next connection, so that the server registers the connections in order.
            Assert.StartsWith("-NOAUTH", await unauthenticatedClients[^1].ExecuteAsync("GET", "k"), StringComparison.Ordinal);
        }
        await using var second = await LogInAsync();
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
        // All client slots are in use, so a third client receives an error when it authenticates.
        await using var third = await cluster.ConnectAsync();
        Assert.Equal("-ERR max number of clients reached", await third.ExecuteAsync("AUTH", "open sesame"));
        Assert.Null(await third.ReadAsync());
        // Unauthenticated connections are closed after the login timeout, but authenticated connections stay open.
        foreach (var unauthenticated in unauthenticatedClients)
        {
            Assert.Null(await unauthenticated.ReadAsync());
            await unauthenticated.DisposeAsync();
        }
        Assert.Equal("+PONG", await second.ExecuteAsync("PING"));
        Assert.Equal("+RESET", await second.ExecuteAsync("RESET"));
        await using var fourth = await LogInAsync();
        // A login by another user evicts the connection that has been idle the longest.
        await using var other = await cluster.ConnectAsync();
        Assert.Equal("+OK", await other.ExecuteAsync("AUTH", "other", "open sesame"));
        await Assert.ThrowsAnyAsync<IOException>(async () => _ = await client.ReadAsync() ?? throw new EndOfStreamException());
        Assert.Equal("+PONG", await fourth.ExecuteAsync("PING"));

        async Task<RespTestClient> LogInAsync()
        {
            var connected = await cluster.ConnectAsync();
            Assert.Equal("+OK", await connected.ExecuteAsync("AUTH", "open sesame"));
            return connected;
        }
    }

    [Fact]
    public void ConnectionQuota_reduces_the_client_limit_when_the_open_file_limit_is_low()
    {
        var settings = NodeSettings
            .From(
                Akka.Configuration.ConfigurationFactory.ParseString("firecloud {\nmembers = [\"a:1\"], votes = [1], node = 0\n}")
            )
            .Resp;
        Assert.Equal(new ConnectionQuota(10_000, 10_000, 20_000, 32), ConnectionQuota.Compute(settings, 524_288, 700));
        var reduced = ConnectionQuota.Compute(settings, 1024, 500);
        Assert.InRange(reduced.Clients, 100, 460);
        Assert.InRange(reduced.Total, reduced.Clients + 100, 1023 - 500 - reduced.Closing);
        var error = Assert.Throws<ConfigurationException>(() => ConnectionQuota.Compute(settings, 256, 250));
        Assert.Contains("ulimit -n", error.Message, StringComparison.Ordinal);
    }
}
