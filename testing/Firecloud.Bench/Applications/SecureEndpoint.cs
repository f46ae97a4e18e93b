using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Data;
using StackExchange.Redis;

namespace Firecloud.Bench.Applications;

/// <summary>A local Redis protocol listener that requires TLS and the password of <see cref="User.Application"/>.</summary>
internal sealed record SecureEndpoint(int Port, TestPki Pki)
{
    public string Url => $"rediss://{User.Application.Name}:{User.Application.Password}@127.0.0.1:{Port}";

    public ConfigurationOptions CreateOptions() =>
        new()
        {
            EndPoints = { { "127.0.0.1", Port } },
            User = User.Application.Name,
            Password = User.Application.Password,
            Ssl = true,
            SslClientAuthenticationOptions = _ => Pki.CreateClientOptions(),
        };

    /// <summary>Returns the result of <c>INFO stats</c>.</summary>
    public Task<string> ReadStatisticsAsync() => ExecuteAsync("INFO", "stats");

    /// <summary>Runs a command on a new connection, and returns the text of its reply.</summary>
    public async Task<string> ExecuteAsync(params string[] command)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(10));
        await using var client = await RespClient.ConnectAsync("127.0.0.1", Port, s => Pki.AuthenticateAsync(s), timeout.Token);
        var replies = await client.PipelineAsync([User.Application.AuthCommand, command], timeout.Token);
        return replies[1].IsError ? throw new IOException($"{replies[0].Text} {replies[1].Text}") : replies[1].Text;
    }
}
