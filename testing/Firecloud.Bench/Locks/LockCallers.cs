using System.Diagnostics;
using System.Text.Json;
using dotnet_etcd;
using Etcdserverpb;
using Firecloud.Client;
using Firecloud.TestSupport.Processes;
using Google.Protobuf;
using Grpc.Net.Client;
using V3Lockpb;

namespace Firecloud.Bench.Locks;

/// <summary>One period in which a caller held the lock. The times are <see cref="Stopwatch"/> timestamps.</summary>
internal sealed record Turn(string Caller, long RequestedAt, long AcquiredAt, long ReleasedAt);

/// <summary>A child process whose callers take turns with one lock.</summary>
internal static class LockCallers
{
    public const string CommandName = "take-turns";
    public const int PerProcess = 4;
    public const int HoldMs = 10;

    private const string LockName = "turns";

    // Acquires the lock, and returns a function that releases it.
    private delegate Task<Func<Task>> Acquire();

    /// <summary>Runs a process until a <see cref="Stopwatch"/> timestamp, and returns the turns of its callers.</summary>
    /// <param name="address">The address of a Firecloud node, or the URL of an etcd member.</param>
    /// <param name="endAt">The timestamp after which no caller requests the lock.</param>
    public static async Task<Turn[]> RunProcessAsync(string address, long endAt)
    {
        var command = Command.Dotnet(typeof(LockCallers).Assembly.Location, CommandName, address, $"{endAt}");
        var maxDuration = Stopwatch.GetElapsedTime(Stopwatch.GetTimestamp(), endAt) + TimeSpan.FromMinutes(1);
        var result = await Command.RunAsync(command, maxDuration: maxDuration);
        return result.ExitCode == 0 ? JsonSerializer.Deserialize<Turn[]>(result.Output)! : throw new IOException($"{result}");
    }

    /// <summary>The entry point of the child process.</summary>
    public static async Task RunAsync(string address, long endAt)
    {
        var isEtcd = address.StartsWith("http", StringComparison.Ordinal);
        var callers = isEtcd ? await ConnectToEtcdAsync(address) : await ConnectToFirecloudAsync(address);
        var turns = await Task.WhenAll(callers.Select(acquire => TakeTurnsAsync(acquire, endAt)));
        Console.WriteLine(JsonSerializer.Serialize(turns.SelectMany(own => own)));
    }

    private static async Task<List<Turn>> TakeTurnsAsync(Acquire acquire, long endAt)
    {
        var caller = $"{Guid.NewGuid()}";
        var turns = new List<Turn>();
        while (Stopwatch.GetTimestamp() is var requestedAt && requestedAt < endAt)
        {
            var release = await acquire();
            var acquiredAt = Stopwatch.GetTimestamp();
            await Task.Delay(HoldMs);
            turns.Add(new Turn(caller, requestedAt, acquiredAt, Stopwatch.GetTimestamp()));
            await release();
        }
        return turns;
    }

    private static async Task<IEnumerable<Acquire>> ConnectToFirecloudAsync(string address)
    {
        var client = await FirecloudClient.ConnectAsync($"{address},connectTimeout=30s");
        return Enumerable.Repeat<Acquire>(AcquireAsync, PerProcess);

        async Task<Func<Task>> AcquireAsync()
        {
            var held = await client.LockAsync(LockName);
            return () => held.DisposeAsync().AsTask();
        }
    }

    // The lock service of etcd runs its standard mutex, which identifies each caller by a lease.
    private static async Task<IEnumerable<Acquire>> ConnectToEtcdAsync(string url)
    {
        var client = new EtcdClient(GrpcChannel.ForAddress(url).CreateCallInvoker());
        var grants = Enumerable.Range(0, PerProcess).Select(_ => client.LeaseGrantAsync(new LeaseGrantRequest { TTL = 3600 }));
        return (await Task.WhenAll(grants)).Select<LeaseGrantResponse, Acquire>(lease => () => AcquireAsync(lease.ID));

        async Task<Func<Task>> AcquireAsync(long lease)
        {
            var held = await client.LockAsync(new LockRequest { Name = ByteString.CopyFromUtf8(LockName), Lease = lease });
            return () => client.UnlockAsync(new UnlockRequest { Key = held.Key });
        }
    }
}
