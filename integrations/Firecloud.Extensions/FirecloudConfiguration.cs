using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Client.Keys;
using Firecloud.Client.Watches;
using Microsoft.Extensions.Configuration;

namespace Firecloud.Extensions;

/// <summary>A configuration source that reads settings from Firecloud keys and reloads them when the keys change.</summary>
/// <param name="options">The options for connecting to the cluster.</param>
/// <param name="prefix">
/// The key prefix. The rest of each key is the name of the setting, with ':' as the section separator.
/// </param>
/// <param name="startupTimeout">The maximum time to wait for the settings at startup.</param>
/// <param name="optional">True to start without the settings if they cannot be loaded in time; false to throw.</param>
internal sealed class FirecloudConfigurationSource(
    FirecloudOptions options,
    string prefix,
    TimeSpan startupTimeout,
    bool optional
) : IConfigurationSource
{
    public IConfigurationProvider Build(IConfigurationBuilder builder) => new Provider(options, prefix, startupTimeout, optional);

    /// <summary>Returns an error message for each Firecloud configuration source that currently cannot reload.</summary>
    public static IEnumerable<string> GetErrors(IConfiguration? configuration) =>
        GetProviders(configuration).SelectMany(provider => provider.Errors);

    /// <summary>Returns the clients of the Firecloud configuration sources.</summary>
    public static IEnumerable<SharedClient> GetClients(IConfiguration? configuration) =>
        GetProviders(configuration).Select(provider => provider.Shared).OfType<SharedClient>();

    private static IEnumerable<Provider> GetProviders(IConfiguration? configuration) =>
        ((configuration as IConfigurationRoot)?.Providers ?? []).SelectMany(provider =>
            provider switch
            {
                Provider firecloudProvider => [firecloudProvider],
                ChainedConfigurationProvider chained => GetProviders(chained.Configuration),
                _ => [],
            }
        );

    private sealed class Provider(FirecloudOptions options, string prefix, TimeSpan startupTimeout, bool optional)
        : ConfigurationProvider,
            IDisposable
    {
        private static readonly TimeSpan MaxWait = TimeSpan.FromDays(24); // Task.Wait accepts little more than this.
        private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(500);

        private readonly CancellationTokenSource _stopSource = new();
        private readonly TaskCompletionSource<bool> _initialLoad = new(); // The result is false if the watch failed first.
        private volatile FirecloudClient? _client;
        private volatile string? _failure;
        private Dictionary<StoreKey, Entry> _collections = []; // The large collections of the settings in effect.
        private Task _watch = Task.CompletedTask;

        public IEnumerable<string> Errors => _failure is { } failure ? [failure] : _client?.Watches.Stalled.Values ?? [];

        public SharedClient? Shared { get; private set; }

        public override void Load()
        {
            if (_client is null)
            {
                // Create the client here rather than in the background task, so that invalid options throw to the caller.
                // Otherwise the application would silently run without its settings.
                Shared = new SharedClient(options, new DeferredLog());
                var client = Shared.Client;
                var stop = _stopSource.Token;
                _client = client;
                _watch = Task.Run(() => WatchAsync(client, stop), CancellationToken.None);
            }
            var timeout = startupTimeout == Timeout.InfiniteTimeSpan || startupTimeout > MaxWait ? MaxWait : startupTimeout;
            var hasEnded = _client.Operations.Connection.GetWaits(timeout).Any(_initialLoad.Task.Wait);
            if (hasEnded && _initialLoad.Task.Result)
                return;
            var message =
                $"The configuration '{prefix}' was not loaded from {string.Join(", ", options.Nodes)}"
                + (hasEnded ? "." : $" within {startupTimeout.TotalSeconds:0.###} s.")
                + string.Concat(Errors.Select(error => $" {error}"));
            if (optional)
            {
                _client.Log.ReportError($"{message} The application continues without these settings.");
                return;
            }
            Dispose(); // The configuration builder does not dispose a provider that fails to load.
            throw new FirecloudRefusedException(
                hasEnded ? RefusalReason.InvalidRequest : RefusalReason.TimedOut,
                $"{message} Check the options and the cluster, or pass optional: true to start without these settings."
            );
        }

        public void Dispose()
        {
            if (_stopSource.IsCancellationRequested)
                return;
            _stopSource.Cancel();
            _stopSource.Dispose();
            _ = ProcessExit.DelayUntilAsync(_watch).AsTask(); // The watch closes the client.
        }

        // Triggers the configuration reload token and catches exceptions from its callbacks, so that a failing callback does not
        // stop future reloads.
        private void NotifyReload(FirecloudClient client)
        {
            try
            {
                OnReload();
            }
            catch (AggregateException e)
            {
                client.Log.ReportError($"A callback failed when the configuration '{prefix}' changed. {e.Message}", e);
            }
        }

        private void ReportRecreatedCluster(FirecloudClient client)
        {
            var failure =
                $"The configuration '{prefix}' keeps its last settings, because the cluster was recreated without them. "
                + "Restore a backup or write the settings again.";
            if (_failure is null)
                client.Log.ReportError(failure);
            _failure = failure;
        }

        // A Redis-style hash maps to a configuration section with one setting per field.
        private static (string, string)[] ToSettings(string name, Entry entry) =>
            entry.Type == EntryType.Hash
                ? [.. entry.GetFields().Select(f => (name.Length == 0 ? f.Key.Text : $"{name}:{f.Key.Text}", f.Value.Text))]
                : [(name, entry.ToString())];

        // Reads a collection of which a snapshot contains only a summary. Refused reads are retried indefinitely, so that
        // reloading resumes after a loss of quorum.
        private async Task<Entry?> ReadCollectionAsync(FirecloudClient client, StoreKey key, CancellationToken stop)
        {
            while (true)
            {
                try
                {
                    var entry = await CollectionReads.GetWholeEntryAsync(client.Operations, key, stop).ConfigureAwait(false);
                    _failure = null;
                    return entry;
                }
                catch (FirecloudRefusedException e)
                {
                    var failure = $"The configuration '{prefix}' is not reloaded until '{key}' can be read. {e.Message}";
                    if (_failure is null)
                        client.Log.ReportError(failure, e);
                    _failure = failure;
                }
                await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
            }
        }

        // Returns null if a large collection has changed since the snapshot, because its elements could belong to a transaction
        // whose other writes the snapshot lacks. That change causes another snapshot.
        private async Task<Dictionary<string, string?>?> ReadSettingsAsync(
            FirecloudClient client,
            IReadOnlyDictionary<StoreKey, Entry> snapshot,
            CancellationToken stop
        )
        {
            // Configuration keys are case-insensitive, so the last of several keys that differ only in case wins.
            var settings = new Dictionary<string, string?>(snapshot.Count, StringComparer.OrdinalIgnoreCase);
            var collections = new Dictionary<StoreKey, Entry>();
            foreach (var (key, listed) in snapshot)
            {
                var entry = listed.IsSummary ? _collections.GetValueOrDefault(key) : listed;
                if (entry?.Version != listed.Version)
                    entry = await ReadCollectionAsync(client, key, stop).ConfigureAwait(false);
                if (entry is null || entry.Version != listed.Version)
                    return null;
                if (listed.IsSummary)
                    collections[key] = entry;
                foreach (var (name, value) in ToSettings(key.Text[prefix.Length..], entry))
                    settings[name] = value;
            }
            _collections = collections;
            return settings;
        }

        private async Task WatchAsync(FirecloudClient client, CancellationToken stop)
        {
            var loadedClusterId = 0UL; // The cluster that supplied the settings in effect.
            try
            {
                await foreach (var snapshot in client.WatchDictionaryAsync(prefix, stop).ConfigureAwait(false))
                {
                    var clusterId = await WatchReads
                        .ReadClusterIdAsync(client.Operations, WatchReads.AttemptTimeout, stop)
                        .ConfigureAwait(false);
                    if (clusterId != loadedClusterId && snapshot.Count == 0 && Data.Count > 0)
                    {
                        ReportRecreatedCluster(client);
                        continue;
                    }
                    if (await ReadSettingsAsync(client, snapshot, stop).ConfigureAwait(false) is not { } settings)
                        continue;
                    loadedClusterId = clusterId;
                    _failure = null;
                    Data = settings;
                    _initialLoad.TrySetResult(true);
                    NotifyReload(client);
                }
            }
            catch (OperationCanceledException) when (stop.IsCancellationRequested)
            {
                // The provider was disposed because the application is shutting down.
            }
#pragma warning disable CA1031 // No caller awaits this task, so every failure must be reported here.
            catch (Exception e)
#pragma warning restore CA1031
            {
                var failure = $"The configuration '{prefix}' is no longer reloaded. {e.Message}";
                _failure = failure;
                client.Log.ReportError(failure, e);
                _initialLoad.TrySetResult(false);
            }
            finally
            {
                await Shared!.ReleaseAsync().ConfigureAwait(false);
            }
        }
    }
}
