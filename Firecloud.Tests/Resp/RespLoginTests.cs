// Tests how the Redis protocol server protects itself against clients that have not authenticated.
using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Host.Resp;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespLoginTests
{
    private static readonly IPAddress Honest = IPAddress.Parse("192.0.2.1");
    private static readonly IPAddress Attacker = IPAddress.Parse("192.0.2.66");

    // Each password check blocks until the test releases it, so the test does not depend on timing.
    [Fact]
    public async Task Addresses_take_turns_so_a_flood_from_one_delays_another_by_one_check()
    {
        var (checks, order, gate) = (new PasswordChecks(), new ConcurrentQueue<string>(), new SemaphoreSlim(0));
        var (honest, attacker) = (new LoginSource(Honest), new LoginSource(Attacker));
        var flood = Enumerable.Range(0, 300).Select(i => Try(attacker, $"guess {i}")).ToList();
        // One check may already be running, and the queue accepts further checks up to the limit per address.
        Assert.InRange(flood.Count(t => t is not null), PasswordChecks.MaxOfOne, PasswordChecks.MaxOfOne + 1);
        var login = Try(honest, "honest");
        Assert.NotNull(login);
        gate.Release(2 * PasswordChecks.MaxOfOne);
        Assert.True(await login);
        await Task.WhenAll(flood.OfType<Task<bool?>>());
        Assert.InRange(order.ToList().IndexOf("honest"), 0, 1);

        Task<bool?>? Try(LoginSource source, string password) =>
            checks.TryAsync(password, source, () => Check(password), CancellationToken.None);

        bool Check(string password)
        {
            gate.Wait();
            order.Enqueue(password);
            return password == "honest";
        }
    }

    [Fact]
    public async Task Many_addresses_neither_fill_the_queue_nor_go_first_for_ever()
    {
        var (checks, order, gate) = (new PasswordChecks(), new ConcurrentQueue<string>(), new SemaphoreSlim(0));
        var honest = new LoginSource(Honest);
        gate.Release(3);
        foreach (var before in new[] { honest, new LoginSource(Attacker), new LoginSource(Attacker) })
            await Try(before, $"before {order.Count}")!;
        var sources = Enumerable.Range(0, 8).Select(_ => new LoginSource(Attacker)).ToArray();
        var flood = Enumerable
            .Range(0, 8 * PasswordChecks.MaxOfOne)
            .Select(i => Try(sources[i / PasswordChecks.MaxOfOne], $"guess {i}"))
            .ToList();
        Assert.Contains(null, flood);
        var login = Try(honest, "honest");
        Assert.NotNull(login);
        // Attempts that arrive later from previously unseen addresses must not starve the legitimate login.
        var later = Enumerable.Range(0, 20).Select(i => Try(new LoginSource(Attacker), $"later {i}")).ToList();
        gate.Release(1000);
        Assert.True(await login);
        await Task.WhenAll(flood.Concat(later).OfType<Task<bool?>>());
        Assert.InRange(order.ToList().IndexOf("honest"), 3, 4);

        Task<bool?>? Try(LoginSource source, string password) =>
            checks.TryAsync(password, source, () => Check(password), CancellationToken.None);

        bool Check(string password)
        {
            gate.Wait();
            order.Enqueue(password);
            return password == "honest";
        }
    }

    [Fact]
    public async Task What_nobody_waits_for_is_not_checked_and_equal_passwords_are_checked_once()
    {
        var (checks, done, gate) = (new PasswordChecks(), new ConcurrentQueue<string>(), new SemaphoreSlim(0));
        using var gone = new CancellationTokenSource();
        var first = Try("first", CancellationToken.None);
        await UntilAsync(() => checks.IsBusy);
        var (left, stayed) = (Try("left", gone.Token), Try("shared", gone.Token));
        var shared = Enumerable.Range(0, 100).Select(_ => Try("shared", CancellationToken.None)).ToList();
        await gone.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => left);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => stayed);
        gate.Release(10);
        await first;
        await Task.WhenAll(shared);
        await UntilAsync(() => !checks.IsBusy);
        Assert.Equal(["first", "shared"], done);

        Task<bool?> Try(string password, CancellationToken cancelled) =>
            checks.TryAsync(
                password,
                new LoginSource(Honest),
                () =>
                {
                    gate.Wait();
                    done.Enqueue(password);
                    return true;
                },
                cancelled
            )!;
    }

    [Fact]
    public async Task Wrong_passwords_cost_their_address_time_and_nobody_else()
    {
        var time = new FakeTimeProvider();
        var users = new RespUsers(
            [new RespUserSettings("default", PasswordHash.Create("open sesame"u8.ToArray(), 1000), true, true, [])],
            time
        );
        Assert.NotNull((await LogInAsync("open sesame", IPAddress.Parse("192.0.2.2"))).User);
        // Repeating the same wrong password does not count as an additional guess.
        for (var i = 0; i < 100; i++)
            Assert.Equal(RespErrors.WrongPassword, (await LogInAsync("old password", Attacker)).Error);
        for (var i = 1; i < LoginSource.FreeFailures + 1; i++)
            Assert.Equal(RespErrors.WrongPassword, (await LogInAsync($"guess {i}", Attacker)).Error);
        Assert.Equal(
            $"BUSY Too many failed logins from {Attacker}. Retry in 200 ms.",
            (await LogInAsync("another guess", Attacker)).Error
        );
        // Even the correct password, which is cached by now, is rejected, because accepting it would let an attacker keep
        // guessing during the backoff.
        Assert.StartsWith("BUSY ", (await LogInAsync("open sesame", Attacker)).Error, StringComparison.Ordinal);
        Assert.NotNull((await LogInAsync("open sesame", Honest)).User);
        for (var pause = 200; pause < 5000; pause *= 2)
        {
            time.Advance(TimeSpan.FromMilliseconds(pause));
            Assert.Equal(RespErrors.WrongPassword, (await LogInAsync($"guess after {pause}", Attacker)).Error);
            Assert.Contains(
                $" {Math.Min(5000, 2 * pause)} ms",
                (await LogInAsync("too soon", Attacker)).Error,
                StringComparison.Ordinal
            );
        }
        time.Advance(TimeSpan.FromSeconds(5));
        Assert.NotNull((await LogInAsync("open sesame", Attacker)).User);

        Task<Login> LogInAsync(string password, IPAddress from) =>
            users.LogInAsync("default", Encoding.UTF8.GetBytes(password), from, CancellationToken.None);
    }

    // The legitimate client shares its address with the attacker, for example because both are behind the same proxy.
    [Fact]
    public async Task Who_has_logged_in_before_gets_in_again_while_others_at_its_address_guess()
    {
        var users = new RespUsers(
            [new RespUserSettings("default", PasswordHash.Create("open sesame"u8.ToArray(), 1000), true, true, [])],
            new FakeTimeProvider()
        );
        Assert.NotNull((await LogInAsync("open sesame")).User);
        for (var i = 0; i < LoginSource.FreeFailures + 1; i++)
            await LogInAsync($"guess {i}");
        Assert.StartsWith("BUSY ", (await LogInAsync("another guess")).Error, StringComparison.Ordinal);
        Assert.NotNull((await LogInAsync("open sesame")).User);

        Task<Login> LogInAsync(string password) =>
            users.LogInAsync("default", Encoding.UTF8.GetBytes(password), Attacker, CancellationToken.None);
    }

    [Fact]
    public async Task A_stranger_that_sends_much_or_goes_while_it_waits_is_waited_for_no_more()
    {
        foreach (var goes in new[] { false, true })
        {
            var pipe = new Pipe(new PipeOptions(pauseWriterThreshold: 1 << 20, resumeWriterThreshold: 1 << 19));
            var input = new ClientInput(pipe.Reader);
            var waits = input.WhileReadingAsync(async gone =>
            {
                await Task.Delay(Timeout.Infinite, gone);
                return 0;
            });
            await pipe.Writer.WriteAsync(new byte[ClientInput.MaxOfStrangers]);
            Assert.False(waits.IsCompleted);
            if (goes)
                await pipe.Writer.CompleteAsync();
            else
                await pipe.Writer.WriteAsync(new byte[1]);
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => waits);
        }
    }

    [Fact]
    public async Task What_came_while_a_stranger_waited_is_read_afterwards()
    {
        var pipe = new Pipe();
        var input = new ClientInput(pipe.Reader);
        var answer = new TaskCompletionSource<int>();
        var waits = input.WhileReadingAsync(_ => answer.Task);
        await pipe.Writer.WriteAsync("one two"u8.ToArray());
        answer.SetResult(7);
        Assert.Equal(7, await waits);
        var all = (await input.ReadAsync()).Buffer;
        Assert.Equal("one two", Encoding.ASCII.GetString(all));
        input.Advance(all, all.Slice(4), hasMore: true, isStranger: false);
        all = (await input.ReadAsync()).Buffer;
        Assert.Equal("two", Encoding.ASCII.GetString(all));
        input.Advance(all, all.Slice(3), hasMore: false, isStranger: false);
        var next = input.ReadAsync();
        Assert.False(next.IsCompleted);
        await pipe.Writer.WriteAsync("three"u8.ToArray());
        Assert.Equal("three", Encoding.ASCII.GetString((await next).Buffer));
    }

    [Fact]
    public async Task Strangers_have_places_and_time_of_their_own()
    {
        var hash = PasswordHash.Create("open sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"users = [\"default {hash} admin\"], max-unauthenticated-connections = 4, max-clients = 2, login-timeout = 2 s",
            2,
            1
        );
        await using var client = await LogInAsync();
        var strangers = new List<RespTestClient>();
        for (var i = 0; i < 20; i++)
        {
            strangers.Add(await cluster.ConnectAsync());
            // Connection slots are assigned on several threads. Wait for a response to ensure that this connection is registered
            // before the next connection.
            Assert.StartsWith("-NOAUTH", await strangers[^1].AskAsync("GET", "k"), StringComparison.Ordinal);
        }
        await using var second = await LogInAsync();
        Assert.Equal("+PONG", await client.AskAsync("PING"));
        // All client slots are in use, so a third client receives an error when it authenticates.
        await using var third = await cluster.ConnectAsync();
        Assert.Equal("-ERR max number of clients reached", await third.AskAsync("AUTH", "open sesame"));
        Assert.Null(await third.ReadAsync());
        // Unauthenticated connections are closed after the login timeout, but authenticated connections stay open.
        foreach (var stranger in strangers)
        {
            Assert.Null(await stranger.ReadAsync());
            await stranger.DisposeAsync();
        }
        Assert.Equal("+PONG", await second.AskAsync("PING"));
        Assert.Equal("+RESET", await second.AskAsync("RESET"));
        await using var fourth = await LogInAsync();

        async Task<RespTestClient> LogInAsync()
        {
            var connected = await cluster.ConnectAsync();
            Assert.Equal("+OK", await connected.AskAsync("AUTH", "open sesame"));
            return connected;
        }
    }

    [Fact]
    public void Few_open_files_mean_few_clients()
    {
        var settings = NodeSettings
            .From(
                Akka.Configuration.ConfigurationFactory.ParseString("firecloud {\nmembers = [\"a:1\"], votes = [1], node = 0\n}")
            )
            .Resp;
        Assert.Equal(new PlaceCounts(10_000, 256, 32), PlaceCounts.For(settings, 524_288, 700));
        var few = PlaceCounts.For(settings, 1024, 500);
        Assert.InRange(few.Clients, 100, 460);
        Assert.True(few.Clients + few.Strangers + few.Leaving + 500 < 1024);
        var none = Assert.Throws<RespStartException>(() => PlaceCounts.For(settings, 256, 250));
        Assert.Contains("ulimit -n", none.Message, StringComparison.Ordinal);
    }

    private static async Task UntilAsync(Func<bool> holds)
    {
        for (var end = DateTime.UtcNow.AddSeconds(30); !holds(); await Task.Delay(1))
            Assert.True(DateTime.UtcNow < end);
    }
}
