using System.Collections.Concurrent;
using System.Globalization;
using Firecloud.Client;
using StackExchange.Redis;

namespace Firecloud.Host.Migration;

/// <summary>A connection to a standalone Redis primary, which must not restart during the session.</summary>
/// <remarks>The methods throw <see cref="FirecloudRefusedException"/>, whose message never contains the password.</remarks>
/// <param name="options">The address and the credentials.</param>
internal sealed class RedisSession(ConfigurationOptions options) : IDisposable
{
    private const int TimeoutMs = 60_000;
    private const int ConnectTimeoutMs = 20_000;

    // The Redis errors that guarantee that the command was not executed, each with a suggested remedy.
    private static readonly (string Error, string Remedy)[] Refusals =
    [
        ("NOPERM", "Use another Redis user, or grant this permission."),
        ("READONLY", "Specify a primary that accepts writes."),
        ("OOM", "Raise maxmemory."),
        ("MISCONF", "The server cannot save to disk. Check its log."),
        ("NOREPLICAS", "Start the replicas, or lower min-replicas-to-write."),
        ("DISKFULL", "Free disk space on the server."),
        ("ERR unknown command", "Use a server on which this command is enabled."),
    ];

    private ConnectionMultiplexer? _connection;
    private string? _evictedKeys;
    private bool _hasNoTouch;

    /// <summary>Gets the key count of each database in which <see cref="CountKeysAsync"/> has ever found keys.</summary>
    public Dictionary<int, long> KeyCounts { get; } = [];

    private string Address => EndPointCollection.ToString(options.EndPoints[0]);

    public bool HasExpireTime { get; private set; }

    // Redis 7 has introduced both features.
    public bool HasStreamStatistics => HasExpireTime;

    public bool HasFieldExpiry { get; private set; }

    public bool HasMemoryUsage { get; private set; }

    /// <summary>Gets the ID that the server has until it restarts, or null if it reports none.</summary>
    public string? RunId { get; private set; }

    /// <summary>Gets the cause of each loss of a connection that the caller has not taken yet.</summary>
    public ConcurrentQueue<string> LostConnections { get; } = [];

    public static bool IsServerError(Exception e, string text) =>
        e.InnerException is RedisServerException cause && cause.Message.Contains(text, StringComparison.Ordinal);

    /// <summary>
    /// Returns true if an exception thrown by <see cref="SendAsync"/> guarantees that the command had no effect.
    /// </summary>
    public static bool IsRefusal(Exception e) => GetRemedy(e.InnerException) is not null;

    /// <summary>Returns true if the server was unreachable or busy, so that a later attempt can succeed.</summary>
    public static bool IsTransient(Exception e) =>
        e.InnerException is RedisConnectionException or RedisTimeoutException or TrackingFailedException
        || IsServerError(e, "BUSY ")
        || IsServerError(e, "LOADING ");

    public async Task ConnectAsync()
    {
        options.Protocol = RedisProtocol.Resp2;
        options.AllowAdmin = true; // Required for the INFO command.
        options.AbortOnConnectFail = true;
        options.ConnectRetry = 1;
        options.ConnectTimeout = ConnectTimeoutMs;
        options.AsyncTimeout = TimeoutMs;
        options.BacklogPolicy = BacklogPolicy.FailFast;
        options.IncludeDetailInExceptions = false;
        // Disable the features of StackExchange.Redis that would need additional ACL permissions.
        options.TieBreaker = "";
        options.ConfigurationChannel = "";
        options.CommandMap = CommandMap.Create(["SUBSCRIBE", "CONFIG", "CLUSTER"], available: false);
        try
        {
            _connection = await ConnectionMultiplexer.ConnectAsync(options);
        }
        catch (RedisException e)
        {
            var reason = e.InnerException is null ? "" : $" ({e.GetBaseException().Message})";
            throw CreateError($"The connection failed{reason}. Check the address, the user, the password and the TLS options.");
        }
        _connection.ConnectionFailed += (_, e) =>
            LostConnections.Enqueue(Describe($"The connection was lost ({e.FailureType})."));
        // The library ignores a failed login if the default user needs no password, and would run the commands as that user.
        if (options is { User: [_, ..] user, Password: [_, ..] password })
            await SendAsync(0, "AUTH", user, password);
        await CountKeysAsync();
        HasExpireTime = await HasCommandAsync("PEXPIRETIME");
        HasFieldExpiry = await HasCommandAsync("HPTTL");
        HasMemoryUsage = await TrySendAsync("MEMORY", "USAGE", "firecloud", "SAMPLES", 1);
        _hasNoTouch = await TrySendAsync("CLIENT", "NO-TOUCH", "ON");
    }

    /// <summary>Keeps the following reads from counting as a use of their keys. A reconnection resets this mode.</summary>
    public Task StopTouchingAsync() => _hasNoTouch ? SendAsync(0, "CLIENT", "NO-TOUCH", "ON") : Task.CompletedTask;

    /// <summary>Describes the state outside the keys that an import does not copy, and the state that it disturbs.</summary>
    public async IAsyncEnumerable<string> FindCaveatsAsync()
    {
        var info = await ReadInfoAsync();
        if (info.GetValueOrDefault("number_of_libraries", "0") is not "0" and var libraries)
            yield return Describe($"The function libraries ({libraries}) are not copied. FUNCTION LIST shows them.");
        if ((await ReadInfoAsync("modules")).GetValueOrDefault("search_number_of_indexes", "0") is not "0" and var indexes)
            yield return Describe($"The search indexes ({indexes}) are not copied. FT._LIST shows them.");
        if (!_hasNoTouch && info.GetValueOrDefault("maxmemory_policy")?.Split('-') is [_, "lru" or "lfu"])
            yield return Describe("The server refuses CLIENT NO-TOUCH, so its eviction policy counts each read key as used.");
    }

    /// <summary>Checks the server, and updates <see cref="KeyCounts"/>.</summary>
    public async Task CountKeysAsync()
    {
        await CheckServerAsync();
        // A Firecloud server lists its databases only if the section is named.
        foreach (var (name, value) in await ReadInfoAsync("keyspace"))
        {
            // The line has the form db0:keys=1,expires=0.
            if (name is ['d', 'b', .. var digits] && int.TryParse(digits, out var number))
                KeyCounts[number] = long.Parse(value.Split('=', ',')[1], CultureInfo.InvariantCulture);
        }
    }

    /// <summary>Opens a second connection, on which the server reports the keys that change.</summary>
    public async Task<TrackingConnection> StartTrackingAsync()
    {
        var tracking = new TrackingConnection();
        string? refusal;
        try
        {
            refusal = await tracking.OpenAsync(options);
        }
        catch (IOException e)
        {
            tracking.Dispose();
            throw new FirecloudRefusedException(Describe(e.Message), new TrackingFailedException(e));
        }
        if (refusal is null)
            return tracking;
        tracking.Dispose();
        var error = Describe($"Following needs HELLO 3 and CLIENT TRACKING, but the server has refused: {refusal}");
        var isBusy = refusal.StartsWith("BUSY ", StringComparison.Ordinal);
        throw isBusy ? new FirecloudRefusedException(error, new TrackingFailedException(null)) : new(error);
    }

    /// <summary>Verifies that the server is a standalone primary and has not restarted, and returns its INFO fields.</summary>
    public async Task<Dictionary<string, string>> CheckServerAsync()
    {
        var info = await ReadInfoAsync();
        if (info.GetValueOrDefault("cluster_enabled") == "1")
            throw CreateError(
                "A node of a Redis Cluster has only some of the keys. Use a standalone server that has all of them."
            );
        if (info.GetValueOrDefault("role") != "master")
            throw CreateError("The server is a replica or a sentinel, so it may lack writes. Specify the primary.");
        _evictedKeys ??= info.GetValueOrDefault("evicted_keys");
        // The library reconnects automatically, but a SCAN cursor from before a server restart could skip keys.
        var runId = info.GetValueOrDefault("run_id");
        return (RunId ??= runId) == runId ? info : throw CreateError("The server has restarted. Run the command again.");
    }

    /// <summary>Verifies that the server has neither restarted nor evicted a key during this session.</summary>
    public async Task CheckWritesAsync()
    {
        if ((await CheckServerAsync()).GetValueOrDefault("evicted_keys") != _evictedKeys)
            throw CreateError(
                "The server has evicted keys, so the copy may be incomplete. Raise maxmemory, and run the command again."
            );
    }

    /// <summary>Sends a command. Commands run in the order of the calls.</summary>
    public async Task<RedisResult> SendAsync(int database, string command, params object[] arguments)
    {
        try
        {
            return await _connection!.GetDatabase(database).ExecuteAsync(command, arguments);
        }
        catch (Exception e) when (e is RedisException or RedisTimeoutException or RedisCommandException)
        {
            var reason = GetRemedy(e) is { } remedy ? $"{e.Message.TrimEnd('.')}. {remedy}" : e.Message;
            throw new FirecloudRefusedException(Describe($"{command} failed in database {database}: {reason}"), e);
        }
    }

    /// <summary>Returns the time of the server in Unix milliseconds.</summary>
    public async Task<long> GetTimeMsAsync(int database)
    {
        var now = await SendAsync(database, "TIME");
        return ((long)now[0] * 1000) + ((long)now[1] / 1000);
    }

    public async Task<Dictionary<string, string>> ReadInfoAsync(params object[] sections)
    {
        Dictionary<string, string> info = [];
        foreach (var line in $"{await SendAsync(0, "INFO", sections)}".Split("\r\n"))
        {
            if (line.Split(':', 2) is [var name, var value])
                info[name] = value;
        }
        return info;
    }

    public FirecloudRefusedException CreateError(string message) => new(Describe(message));

    /// <summary>Adds the loss of the tracking connection to <see cref="LostConnections"/>.</summary>
    public void OnTrackingLost(string cause) => LostConnections.Enqueue(Describe($"The reports of changes have ended. {cause}"));

    public void Dispose() => _connection?.Dispose();

    private static string? GetRemedy(Exception? e) =>
        e is RedisServerException
            ? Array.Find(Refusals, refusal => e.Message.StartsWith(refusal.Error, StringComparison.Ordinal)).Remedy
            : null;

    // Masks the password, because a server that does not recognize AUTH quotes the command's arguments in its error.
    private string Describe(string message) =>
        $"Redis at {Address}: "
        + (options.Password is [_, ..] password ? message.Replace(password, "***", StringComparison.Ordinal) : message);

    // Checks whether the server supports a command by calling it, because a Redis fork's version number does not identify its
    // features. The call has no arguments, so it needs no ACL permission.
    private async Task<bool> HasCommandAsync(string command)
    {
        try
        {
            await SendAsync(0, command);
            return true;
        }
        catch (FirecloudRefusedException e) when (e.InnerException is RedisServerException)
        {
            return !IsServerError(e, "unknown command");
        }
    }

    // Returns false if the server lacks the command, or denies it to this user.
    private async Task<bool> TrySendAsync(string command, params object[] arguments)
    {
        try
        {
            await SendAsync(0, command, arguments);
            return true;
        }
        catch (FirecloudRefusedException e) when (e.InnerException is RedisServerException && !IsTransient(e))
        {
            return false;
        }
    }

    private sealed class TrackingFailedException(Exception? cause) : Exception("The tracking connection has failed.", cause);
}
