using System.Net;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Security;

public sealed class PasswordGuessingTests
{
    private const string Password = "open sesame";
    private const int Guesses = LoginSource.FailuresBeforeThrottling + 1;

    private readonly FakeTimeProvider _time = new();
    private readonly UserRegistry _users;

    public PasswordGuessingTests()
    {
        var hash = PasswordHash.Create(Encoding.UTF8.GetBytes(Password), 1000);
        _users = new UserRegistry(
            new UserTable([new("admin", [hash], AccessLevel.Admin, []), new("reader", [hash], AccessLevel.Read, [])]),
            _time
        );
    }

    [Theory]
    [InlineData("admin")]
    [InlineData("reader")]
    public async Task Correct_password_fails_like_a_wrong_one_while_the_client_address_is_throttled(string earlierLogin)
    {
        Assert.NotNull((await LogInAsync("admin", Password, host: 2)).User);
        Assert.NotNull((await LogInAsync(earlierLogin, Password)).User);
        for (var i = 0; i < Guesses; i++)
            await LogInAsync("admin", $"guess {i}");

        Assert.Equal(await LogInAsync("admin", "another guess"), await LogInAsync("admin", Password));
        Assert.NotNull((await LogInAsync("admin", Password, host: 2)).User);
        Assert.NotNull((await LogInAsync("admin", Password, host: 3)).User);
        _time.Advance(TimeSpan.FromSeconds(5));
        Assert.NotNull((await LogInAsync("admin", Password)).User);
    }

    [Fact]
    public async Task Returning_user_can_log_in_from_a_throttled_address_until_guesses_target_that_user()
    {
        Assert.NotNull((await LogInAsync("reader", Password)).User);
        for (var i = 0; i < Guesses; i++)
            await LogInAsync("admin", $"guess {i}");
        Assert.StartsWith("BUSY ", (await LogInAsync("admin", "another guess")).Error, StringComparison.Ordinal);
        Assert.NotNull((await LogInAsync("reader", Password)).User);

        for (var i = 0; i < Guesses; i++)
            await LogInAsync("reader", $"guess {i}");
        Assert.Equal(await LogInAsync("reader", "another guess"), await LogInAsync("reader", Password));
    }

    [Fact]
    public async Task Concurrent_password_guesses_cannot_bypass_the_failed_login_limit()
    {
        Assert.NotNull((await LogInAsync("admin", Password)).User);
        var guesses = Enumerable.Range(0, 100).Select(i => LogInAsync("admin", $"guess {i}")).ToArray();
        Assert.Null((await LogInAsync("admin", Password)).User);
        Assert.Equal(Guesses, (await Task.WhenAll(guesses)).Count(login => login.Error == LoginErrors.WrongPassword));
    }

    [Fact]
    public async Task Flood_from_one_address_does_not_fill_the_queue_of_password_checks()
    {
        var guesses = Enumerable.Range(0, 300).Select(i => LogInAsync("admin", $"guess {i}")).ToArray();
        Assert.NotNull((await LogInAsync("admin", Password, host: 2)).User);
        Assert.DoesNotContain(await Task.WhenAll(guesses), login => login.Error == LoginErrors.TooManyLogins);
    }

    [Fact]
    public async Task Abandoned_password_guesses_count_as_failed_logins()
    {
        Assert.NotNull((await LogInAsync("admin", Password)).User);
        for (var i = 0; i < Guesses; i++)
        {
            using var cancellation = new CancellationTokenSource();
            Task guess = _users.LogInAsync("admin", [(byte)i], GetAddress(1), null, _ => { }, cancellation.Token);
            await cancellation.CancelAsync();
            await guess.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
            await LogInAsync("reader", Password); // Waits until the abandoned guess has ended its turn.
        }
        Assert.Null((await LogInAsync("admin", Password)).User);
    }

    [Fact]
    public async Task Password_guesses_by_a_logged_in_user_are_limited_across_addresses()
    {
        var reader = _users.Find("reader");
        Assert.NotNull((await LogInAsync("admin", Password)).User);
        for (var i = 0; i < Guesses; i++)
            await LogInAsync("admin", $"guess {i}", host: 10 + i, reader);
        Assert.Equal(
            "BUSY Too many failed logins from user reader. Retry in 200 ms.",
            (await LogInAsync("admin", Password, host: 99, reader)).Error
        );
        Assert.NotNull((await LogInAsync("admin", Password, host: 99)).User);
    }

    [Fact]
    public async Task Concurrent_logins_with_right_passwords_are_not_throttled()
    {
        var logins = await Task.WhenAll(
            Enumerable.Range(0, 100).Select(i => LogInAsync(i % 2 == 0 ? "admin" : "reader", Password))
        );
        Assert.All(logins, login => Assert.NotNull(login.User));
    }

    [Fact]
    public void Hash_with_one_iteration_does_not_count_as_generated()
    {
        Assert.True(PasswordHash.TryParse($"{PasswordHash.Create("chosen"u8.ToArray(), 1)}", out var hash));
        Assert.False(hash!.IsGenerated);
    }

    private static IPAddress GetAddress(int host) => new([192, 0, 2, (byte)host]);

    private Task<LoginResult> LogInAsync(string name, string password, int host = 1, Principal? currentUser = null) =>
        _users.LogInAsync(
            name,
            Encoding.UTF8.GetBytes(password),
            GetAddress(host),
            currentUser,
            _ => { },
            CancellationToken.None
        );
}
