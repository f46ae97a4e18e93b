using Firecloud.Client;
using Microsoft.Extensions.Configuration;

namespace Firecloud.Extensions;

/// <summary>A configuration source that reads settings from Firecloud keys and reloads them when the keys change.</summary>
/// <param name="options">The options for connecting to the cluster.</param>
/// <param name="prefix">
/// The key prefix. The rest of each key is the name of the setting, with ':' as the section separator.
/// </param>
/// <param name="startupTimeout">
/// The maximum time to wait for the settings at startup. After this time, the application starts without the settings.
/// </param>
internal sealed class FirecloudConfigurationSource(FirecloudOptions options, string prefix, TimeSpan startupTimeout)
    : IConfigurationSource
{
    public IConfigurationProvider Build(IConfigurationBuilder builder) => new Provider(options, prefix, startupTimeout);

    /// <summary>Returns an error message for each Firecloud configuration source that currently cannot reload.</summary>
    public static IEnumerable<string> GetErrors(IConfiguration? configuration) =>
        ((configuration as IConfigurationRoot)?.Providers ?? []).SelectMany(provider =>
            provider switch
            {
                Provider firecloudProvider => firecloudProvider.Errors,
                ChainedConfigurationProvider chained => GetErrors(chained.Configuration),
                _ => [],
            }
        );

    private sealed class Provider(FirecloudOptions options, string prefix, TimeSpan startupTimeout)
        : ConfigurationProvider,
            IDisposable
    {
        private readonly CancellationTokenSource _stopSource = new();
        private readonly ManualResetEventSlim _initialLoad = new();
        private volatile FirecloudClient? _client;
        private volatile string? _failure;

        public IEnumerable<string> Errors => _failure is { } failure ? [failure] : _client?.Watches.Stalled.Values ?? [];

        public override void Load()
        {
            if (_client is null)
            {
                // Create the client here rather than in the background task, so that invalid options throw to the caller.
                // Otherwise the application would silently run without its settings.
                var (client, stop) = (options.CreateClient(null), _stopSource.Token);
                _client = client;
                _ = Task.Run(() => WatchAsync(client, stop), CancellationToken.None);
            }
            _initialLoad.Wait(startupTimeout);
        }

        public void Dispose()
        {
            if (_stopSource.IsCancellationRequested)
                return;
            _stopSource.Cancel();
            _stopSource.Dispose();
        }

        // Triggers the configuration reload token and catches exceptions from its callbacks, so that a failing callback does not
        // stop future reloads. Errors go to standard error, because no logger is available while the configuration is being
        // built.
        private void NotifyReload()
        {
            try
            {
                OnReload();
            }
            catch (AggregateException e)
            {
                Console.Error.WriteLine($"Firecloud: a callback failed when the configuration '{prefix}' changed. {e.Flatten()}");
            }
        }

        private async Task WatchAsync(FirecloudClient client, CancellationToken stop)
        {
            // Firecloud keys are case-sensitive, but .NET configuration keys are not. Keep the keys in the order of arrival, so
            // that the key received last wins if several keys differ only in case.
            var (data, isComplete) = (new OrderedDictionary<string, string?>(StringComparer.Ordinal), false);
            try
            {
                await foreach (var watchEvent in client.WatchAsync(prefix, cancellationToken: stop).ConfigureAwait(false))
                {
                    switch (watchEvent.Kind)
                    {
                        case WatchEventKind.Set:
                            var name = watchEvent.Key.Text[prefix.Length..];
                            data.Remove(name);
                            data.Add(name, watchEvent.Entry!.Text);
                            break;
                        case WatchEventKind.Deleted:
                            data.Remove(watchEvent.Key.Text[prefix.Length..]);
                            break;
                        case WatchEventKind.Gap:
                            data.Clear();
                            isComplete = false;
                            break;
                        default:
                            isComplete = true;
                            break;
                    }
                    if (!isComplete)
                        continue; // Keep the previous settings until the listing of all keys is complete.
                    var settings = new Dictionary<string, string?>(data.Count, StringComparer.OrdinalIgnoreCase);
                    foreach (var (key, value) in data)
                        settings[key] = value;
                    Data = settings;
                    _initialLoad.Set();
                    NotifyReload();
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
                client.Log.Error(failure, e);
                _initialLoad.Set();
            }
            finally
            {
                await client.DisposeAsync().ConfigureAwait(false);
            }
        }
    }
}
