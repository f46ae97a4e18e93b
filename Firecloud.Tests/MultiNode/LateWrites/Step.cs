using Firecloud.Client;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Tests.MultiNode.LateWrites;

/// <summary>The Redis connection and the .NET client with which a step uses one node.</summary>
internal sealed record NodeClients(RespTestClient Redis, FirecloudClient Library);

/// <summary>Uses one key, and returns the results as text.</summary>
internal sealed class Step(Func<NodeClients, string, Task<string>> run)
{
    /// <summary>The result of a .NET call with an unknown outcome. It equals the code of the Redis error.</summary>
    public const string Unknown = "-UNKNOWN";

    public static Step None { get; } = new((_, _) => Task.FromResult(""));

    /// <summary>Creates a step that sends Redis commands as one pipeline. Semicolons separate them, and @ is the key.</summary>
    public static implicit operator Step(string commands) =>
        new(
            async (clients, key) =>
            {
                var pipeline = commands.Replace("@", key, StringComparison.Ordinal).Split("; ");
                return string.Join("; ", await clients.Redis.PipelineAsync([.. pipeline.Select(command => command.Split(' '))]));
            }
        );

    /// <summary>Creates a step that calls the .NET client.</summary>
    public static Step Call<T>(Func<FirecloudClient, string, Task<T>> call) =>
        new(
            async (clients, key) =>
                await call(clients.Library, key).AsResult() switch
                {
                    Done<T> done => $"{done.Value}",
                    Unknown<T> => Unknown,
                    var refused => $"-{refused}",
                }
        );

    public Task<string> RunAsync(NodeClients clients, string key) => run(clients, key);
}
