using Firecloud.Client;
using Microsoft.Extensions.Logging;

namespace Firecloud.Extensions;

/// <summary>
/// The client of a configuration source, which services with the same options also use. The client is closed when its last user
/// releases it. This class is thread-safe.
/// </summary>
internal sealed class SharedClient
{
    private readonly FirecloudOptions _options;
    private readonly DeferredLog _log;
    private readonly Lock _gate = new();
    private int _users = 1;

    /// <summary>Creates the client, with the caller as its first user.</summary>
    public SharedClient(FirecloudOptions options, DeferredLog log)
    {
        _options = options;
        _log = log;
        Client = options.CreateClient(log);
    }

    public FirecloudClient Client { get; }

    /// <summary>Adds a user, who must dispose the result. Returns null if the options differ or the client is closed.</summary>
    /// <param name="options">The options that the user requires.</param>
    /// <param name="applicationFactory">The factory through which the client logs from now on, if there is one.</param>
    public FirecloudClient? TryShare(FirecloudOptions options, ILoggerFactory? applicationFactory)
    {
        lock (_gate)
        {
            if (_users == 0 || !_options.IsSameAs(options))
                return null;
            _users++;
        }
        if (applicationFactory is not null)
            _log.ForwardTo(applicationFactory);
        var release = new Lazy<Task>(ReleaseAsync); // A container disposes the client once for each of its service types.
        return Client.WithDisposal(() => new ValueTask(release.Value));
    }

    /// <summary>Removes a user, and closes the client if that user was the last.</summary>
    public Task ReleaseAsync()
    {
        lock (_gate)
        {
            if (--_users > 0)
                return Task.CompletedTask;
        }
        return Client.DisposeAsync().AsTask();
    }
}
