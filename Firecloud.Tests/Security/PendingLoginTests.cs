using System.Net;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.Server.Resp.Connections;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Tests logins while a slow password check blocks the queue, as it does after a node has started.</summary>
public sealed class PendingLoginTests : IDisposable
{
    private const string Chosen = "open sesame";
    private const int Attempts = 2 * LoginSource.FailuresBeforeThrottling;

    private static readonly TimeSpan Deadline = TimeSpan.FromSeconds(30);
    private static readonly IPAddress Address = IPAddress.Parse("192.0.2.1");
    private static readonly PasswordHash ChosenHash = PasswordHash.Create(Encoding.UTF8.GetBytes(Chosen), 1000);
    private static readonly (string Password, PasswordHash Hash) Generated = PasswordHash.Generate();

    private readonly PasswordCheckQueue _checks = new();
    private readonly TaskCompletionSource<LoginResult> _firstAudit = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly UserTable _table = new([new("app", [Generated.Hash, ChosenHash], AccessLevel.Write, [])]);
    private readonly UserRegistry _users;
    private TaskCompletionSource<bool>? _slowCheck;

    public PendingLoginTests()
    {
        _users = new UserRegistry(_table, new FakeTimeProvider(), _checks);
        BlockQueue();
    }

    public void Dispose() => UnblockQueue();

    [Fact]
    public async Task Generated_password_is_accepted_while_guesses_from_its_address_are_pending_or_throttled()
    {
        var guesses = Enumerable.Range(0, Attempts).Select(i => LogInAsync($"guess {i}")).ToArray();
        _ = FillQueueAsync();
        Assert.NotNull((await LogInAsync(Generated.Password)).User);

        UnblockQueue();
        Assert.All(await Task.WhenAll(guesses), guess => Assert.Null(guess.User));
        Assert.NotNull((await LogInAsync(Generated.Password)).User);
        Assert.StartsWith("BUSY Too many failed logins", (await LogInAsync(Chosen)).Error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Generated_password_is_rejected_after_it_has_moved_to_another_user()
    {
        UnblockQueue();
        Assert.NotNull((await LogInAsync(Generated.Password)).User);
        _table.Replace([new("app", [ChosenHash], AccessLevel.Write, []), new("other", [Generated.Hash], AccessLevel.Write, [])]);
        Assert.Equal(LoginErrors.WrongPassword, (await LogInAsync(Generated.Password)).Error);
    }

    [Fact]
    public async Task Abandoned_logins_with_the_right_password_are_checked_once_and_are_not_failures()
    {
        for (var i = 0; i < Attempts; i++)
            await AbandonAsync(Chosen);
        Assert.Equal(1, _checks.WaitingCount);

        UnblockQueue();
        Assert.NotNull((await _firstAudit.Task.WaitAsync(Deadline)).User);
        // The retry can pass a blocked queue only if it needs no check.
        BlockQueue();
        Assert.NotNull((await LogInAsync(Chosen)).User);
    }

    [Fact]
    public async Task Abandoned_guess_is_audited()
    {
        await AbandonAsync("guess");
        UnblockQueue();
        Assert.Equal(LoginErrors.WrongPassword, (await _firstAudit.Task.WaitAsync(Deadline)).Error);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Refusals_by_a_full_queue_count_once_for_each_password(bool isRetry)
    {
        var backlog = FillQueueAsync();
        for (var i = 0; i < Attempts; i++)
            Assert.StartsWith("BUSY ", (await LogInAsync(isRetry ? Chosen : $"guess {i}")).Error, StringComparison.Ordinal);

        UnblockQueue();
        await backlog;
        Assert.Equal(isRetry, (await LogInAsync(Chosen)).User is not null);
    }

    [Fact]
    public async Task Login_timeout_does_not_close_a_connection_that_waits_for_its_password_check()
    {
        var time = new FakeTimeProvider();
        await using var cluster = await InProcessCluster.StartWithRespAsync($"users = [\"app {ChosenHash} write\"]", 1);
        await using var server = await RespServer.StartAsync(cluster.System(0), cluster.Node(0), users: _users, time: time);
        await using var client = await RespTestClient.ConnectAsync(server.Address.Port);
        await using var silent = await RespTestClient.ConnectAsync(server.Address.Port);
        Assert.StartsWith("-NOAUTH", await silent.ExecuteAsync("GET", "k"), StringComparison.Ordinal);
        var login = client.ExecuteAsync("AUTH", "app", Chosen);
        await Polling.UntilAsync(() => _checks.WaitingCount == 1);

        time.Advance(TimeSpan.FromMinutes(2));
        time.Advance(TimeSpan.FromSeconds(1));
        Assert.Null(await silent.ReadAsync());
        UnblockQueue();

        Assert.Equal("+OK", await login);
    }

    private void BlockQueue()
    {
        var started = new TaskCompletionSource();
        var check = _slowCheck = new TaskCompletionSource<bool>();
        _ = _checks.TryEnqueueAsync("slow", new LoginSource("other"), Block);
        started.Task.Wait();

        bool Block()
        {
            started.SetResult();
            return check.Task.Result;
        }
    }

    private void UnblockQueue() => _slowCheck?.TrySetResult(false);

    private Task<bool[]> FillQueueAsync() =>
        Task.WhenAll(
            Enumerable
                .Range(0, PasswordCheckQueue.MaxWaiting)
                .Select(i => _checks.TryEnqueueAsync($"{i}", new LoginSource("other"), () => false))
                .OfType<Task<bool>>()
        );

    private async Task AbandonAsync(string password)
    {
        using var cancellation = new CancellationTokenSource();
        var login = LogInAsync(password, cancellation.Token);
        await cancellation.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => login);
    }

    private Task<LoginResult> LogInAsync(string password, CancellationToken cancellationToken = default) =>
        _users
            .LogInAsync(
                "app",
                Encoding.UTF8.GetBytes(password),
                Address,
                null,
                login => _firstAudit.TrySetResult(login),
                cancellationToken
            )
            .WaitAsync(Deadline, CancellationToken.None);
}
