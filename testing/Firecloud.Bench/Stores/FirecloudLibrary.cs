using System.Diagnostics;
using System.Reflection;
using System.Runtime.Loader;
using System.Text;
using Firecloud.Bench.Load;
using Firecloud.Client;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Stores;

// The operations of one client. They cross assembly load contexts, so they may use only the types of the framework.
using Calls = (
    Func<byte[], Task<ReadOnlyMemory<byte>?>> GetAsync,
    Func<byte[], byte[], Task<bool>> PutAsync,
    Func<string, string, long, Task<string?>> TransferAsync,
    Func<string, Action<ReadOnlySpan<byte>, ReadOnlySpan<byte>>, Task> ReadAsync,
    Func<string, Action<ReadOnlySpan<byte>, ReadOnlySpan<byte>>, Task<TimeSpan>> WatchAsync,
    Func<string, Task<long>> CountAsync,
    IAsyncDisposable Client
);

/// <summary>
/// Accesses Firecloud through the .NET client library. All callers share at most four clients, each with its own socket.
/// </summary>
/// <remarks>
/// The library is loaded from the build that the nodes run. A comparison of two commits therefore includes their clients, and
/// works across a change of the wire format. It requires that the public methods used here have the same signatures.
/// </remarks>
internal sealed class FirecloudLibrary(
    string hostDll,
    string[] seeds,
    IReadOnlyList<ServerProcess> servers,
    string? secret = null
) : IRangeStore, ITransferStore
{
    private const int MaxClients = 4;

    private readonly List<Calls> _clients = [];
    private readonly Func<string[], string?, Task<Calls>> _connectAsync = new BuildContext(
        Path.GetDirectoryName(Path.GetFullPath(hostDll))!
    )
        .LoadFromAssemblyPath(typeof(ClientAdapter).Assembly.Location)
        .GetType(typeof(ClientAdapter).FullName!, throwOnError: true)!
        .GetMethod(nameof(ClientAdapter.ConnectAsync))!
        .CreateDelegate<Func<string[], string?, Task<Calls>>>();

    public IReadOnlyList<ServerProcess> Servers => servers;

    public async Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        [.. (await GetClientsAsync(connections)).Select(client => new Connection(client, data))];

    public async Task<IRangeClient> ConnectRangesAsync() => new RangeClient(this, (await GetClientsAsync(1)).Single());

    public async Task<IReadOnlyList<ITransferClient>> ConnectTransfersAsync(int clients) =>
        [.. (await GetClientsAsync(clients)).Select(client => new TransferClient(client))];

    public async ValueTask DisposeAsync()
    {
        foreach (var calls in _clients)
            await calls.Client.DisposeAsync();
    }

    private async Task<IEnumerable<Calls>> GetClientsAsync(int callers)
    {
        while (_clients.Count < Math.Min(callers, MaxClients))
            _clients.Add(await _connectAsync(seeds, secret));
        return Enumerable.Range(0, callers).Select(i => _clients[i % _clients.Count]);
    }

    private sealed class BuildContext(string directory) : AssemblyLoadContext
    {
        protected override Assembly? Load(AssemblyName assemblyName)
        {
            var file = Path.Combine(directory, $"{assemblyName.Name}.dll");
            return File.Exists(file) ? LoadFromAssemblyPath(file) : null;
        }
    }

    /// <summary>
    /// Wraps the client inside a <see cref="BuildContext"/>, so that calls bind to the client library of the measured build.
    /// </summary>
    private sealed class ClientAdapter(FirecloudClient client)
    {
        private readonly FirecloudClient _transfers = client.WithTimeout(ITransferClient.Timeout);

        public static async Task<Calls> ConnectAsync(string[] seeds, string? secret)
        {
            var timeout = TimeSpan.FromSeconds(30);
            var options = new FirecloudClientOptions
            {
                ConnectTimeout = timeout,
                OperationTimeout = timeout,
                Secret = secret,
            };
            return new ClientAdapter(await FirecloudClient.ConnectAsync(seeds, options)).ToCalls();
        }

        private Calls ToCalls() => (GetAsync, PutAsync, TransferAsync, ReadAsync, WatchAsync, CountAsync, client);

        private async Task<ReadOnlyMemory<byte>?> GetAsync(byte[] key) => (await client.GetAsync(key))?.Value;

        private async Task<bool> PutAsync(byte[] key, byte[] value) => !(await client.PutAsync(key, value)).IsNone;

        private async Task<string?> TransferAsync(string from, string to, long amount)
        {
            try
            {
                await _transfers.TransactAsync(async transaction =>
                {
                    var entries = await Task.WhenAll(transaction.GetAsync(from), transaction.GetAsync(to));
                    transaction.Put(from, ITransferClient.Format(ITransferClient.Parse(entries[0]!.Value.Span) - amount));
                    transaction.Put(to, ITransferClient.Format(ITransferClient.Parse(entries[1]!.Value.Span) + amount));
                });
                return null;
            }
            catch (FirecloudException e)
            {
                return e.Message;
            }
        }

        private async Task ReadAsync(string prefix, Action<ReadOnlySpan<byte>, ReadOnlySpan<byte>> onEntry)
        {
            await foreach (var (key, entry) in client.EntriesAsync(prefix))
                onEntry(key.Bytes, entry.Value.Span);
        }

        private Task<long> CountAsync(string prefix) => client.CountAsync(prefix);

        private async Task<TimeSpan> WatchAsync(string prefix, Action<ReadOnlySpan<byte>, ReadOnlySpan<byte>> onEntry)
        {
            var start = Stopwatch.GetTimestamp();
            await foreach (var change in client.WatchAsync(prefix))
            {
                if (change.Kind == WatchEventKind.CaughtUp)
                    return Stopwatch.GetElapsedTime(start);
                if (change.Entry is { } entry)
                    onEntry(change.Key.Bytes, entry.Value.Span);
            }
            throw new UnreachableException("A watch runs until it is cancelled.");
        }
    }

    private sealed class Connection(Calls client, Dataset data) : IConnection
    {
        public void Send(Call call) => _ = RunAsync(call);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        private async Task RunAsync(Call call)
        {
            bool done;
            try
            {
                done = call.Kind switch
                {
                    Kind.Get => (await client.GetAsync(data.Key(call.Key)))?.Length == data.Bytes,
                    _ => await client.PutAsync(data.Key(call.Key), data.Value(call.Key)),
                };
            }
            catch (Exception e)
            {
                // Report the error as a failed call instead of stopping the benchmark.
                (done, call.FailureReason) = (false, e.Message);
            }
            call.Complete(done);
        }
    }

    private sealed class RangeClient(IBenchmarkStore store, Calls client) : IRangeClient
    {
        public IReadOnlyList<int> PageSizes { get; } = [IRangeClient.NoLimit];

        public Task LoadAsync(int first, int count) => Preloader.FillAsync(store, first, count, PrefixedKeys.Data);

        public Task ReadAsync(string prefix, int pageSize, RangeVerifier verifier) => client.ReadAsync(prefix, verifier.Add);

        public Task<long> CountAsync(string prefix) => client.CountAsync(prefix);

        public Task<TimeSpan> WatchAsync(string prefix, RangeVerifier verifier) => client.WatchAsync(prefix, verifier.Add);
    }

    private sealed class TransferClient(Calls client) : ITransferClient
    {
        public Task SetAsync(string account, long balance) =>
            client.PutAsync(Encoding.UTF8.GetBytes(account), Encoding.UTF8.GetBytes(ITransferClient.Format(balance)));

        public async Task<long> GetAsync(string account) =>
            ITransferClient.Parse((await client.GetAsync(Encoding.UTF8.GetBytes(account)))!.Value.Span);

        public Task<string?> TransferAsync(string from, string to, long amount) => client.TransferAsync(from, to, amount);
    }
}
