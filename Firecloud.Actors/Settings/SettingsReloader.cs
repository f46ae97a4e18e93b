// Changes are detected by polling the content of the files. File system events and modification times miss the replacement of a
// symbolic link to a parent directory, which is how Kubernetes updates a volume.
using System.Security.Cryptography;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Common.Settings;
using Firecloud.Transport.Settings;

namespace Firecloud.Actors.Settings;

/// <summary>Reads a node's configuration without the defaults, and adds the path of each file that it opens to a set.</summary>
internal delegate Config ConfigSource(ISet<string> files);

/// <summary>Loads and validates a component's new settings, and returns an action that applies them and cannot fail.</summary>
/// <exception cref="ConfigurationException">The settings are unusable, so no component applies them.</exception>
internal delegate Action ReloadStep(SecuritySettings security, Config config);

/// <summary>Reloads credentials when the configuration or a file that it names changes. This class is thread-safe.</summary>
internal sealed class SettingsReloader : IDisposable
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    private static readonly string[] ReloadedPrefixes =
    [
        "firecloud.cluster-id",
        "firecloud.security.client-secrets",
        "firecloud.security.derived-client-secret",
        "firecloud.security.tls.",
        "firecloud.security.users",
    ];

    private readonly Lock _lock = new();
    private readonly List<ReloadStep> _steps = [];
    private readonly NodeSettings _initial;
    private readonly ILoggingAdapter _log;
    private readonly ITimer _timer;
    private ConfigSource _source;
    private Dictionary<string, string>? _startupValues;
    private bool _followsSource;
    private SortedSet<string> _files;
    private string _loadedDigest;
    private string? _polledDigest;
    private volatile string? _error;

    /// <param name="config">The configuration with which the node has started.</param>
    /// <param name="settings">The settings from that configuration.</param>
    /// <param name="log">The log for the results of reloads.</param>
    /// <param name="time">The clock that schedules the polling.</param>
    public SettingsReloader(Config config, NodeSettings settings, ILoggingAdapter log, TimeProvider time)
    {
        _initial = settings;
        _log = log;
        Security = settings.Security;
        _source = _ => config;
        _startupValues = GetStartupValues(config);
        _files = new SortedSet<string>(GetNamedFiles(Security, config), StringComparer.Ordinal);
        _loadedDigest = ComputeDigest();
        _timer = time.CreateTimer(_ => Poll(), null, PollInterval, PollInterval);
    }

    /// <summary>Gets the security settings that are in effect.</summary>
    public SecuritySettings Security { get; private set; }

    /// <summary>Gets the configuration of the last successful reload, or null if there was none.</summary>
    public Config? Reloaded { get; private set; }

    /// <summary>Gets the reason why the last reload failed, or null if it succeeded.</summary>
    public string? Error => _error;

    /// <summary>Registers a callback that runs on every reload until the returned object is disposed.</summary>
    public IDisposable Register(ReloadStep step)
    {
        lock (_lock)
            _steps.Add(step);
        return new Registration(this, step);
    }

    /// <summary>
    /// Reloads the settings from the configuration source that the node was started with, and keeps it for later reloads.
    /// </summary>
    public void Follow(ConfigSource source)
    {
        lock (_lock)
        {
            // Discard the recorded startup values. They include values that are not in the source (derived settings and a spare's
            // cell assignment), which would be reported as changed settings.
            _startupValues = null;
            _followsSource = true;
            Reload(source);
        }
    }

    /// <summary>Reads the configuration and its files, and applies either all credentials or none.</summary>
    /// <param name="source">The source for this and all later reloads, or null to keep the source.</param>
    /// <returns>The reason for a failure, or null.</returns>
    public string? Reload(ConfigSource? source = null)
    {
        lock (_lock)
        {
            _source = source ?? _source;
            // Hash the files before loading them, so that a change during this reload triggers another reload.
            _loadedDigest = ComputeDigest();
            var files = new SortedSet<string>(StringComparer.Ordinal);
            try
            {
                Load(files);
                var hasOtherFiles = !files.SetEquals(_files);
                _files = files;
                _error = null;
                if (hasOtherFiles)
                    return Reload(); // The set of files has changed, so reload to include them in the digest.
                _log.Info("F340 Loaded the credentials (users: {UserCount}).", Security.Users.Count);
                ReportUnappliedChanges(GetStartupValues(Reloaded!));
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                _files.UnionWith(files);
                _error = e.Message;
                _log.Error("F341 Cannot reload the credentials, so the previous ones stay in effect: {Reason}", e.Message);
            }
            return _error;
        }
    }

    /// <summary>
    /// Reloads the settings if the files have changed. Two consecutive polls must see the same content, so that a partially
    /// written file is not loaded.
    /// </summary>
    public void Poll()
    {
        if (!_lock.TryEnter(PollInterval))
            return;
        try
        {
            var digest = ComputeDigest();
            if (digest != _loadedDigest && digest == _polledDigest)
                Reload();
            _polledDigest = digest;
        }
        finally
        {
            _lock.Exit();
        }
    }

    /// <summary>Stops the polling.</summary>
    public void Dispose() => _timer.Dispose();

    private static IEnumerable<string> GetNamedFiles(SecuritySettings security, Config config) =>
        Secrets
            .GetClientFiles(config)
            .Concat([security.Certificate, security.CertificateKey, security.ClientCa, security.ClientCrl])
            .Append(ClusterIdSetting.GetFile(config.GetString("firecloud.cluster-id")))
            .Where(path => path.Length > 0);

    // A reload never enables or disables a security feature, so that a truncated file cannot leave the node unprotected.
    private static (string Name, object Value)[] GetFixedSettings(NodeSettings settings) =>
        [
            ("firecloud.security.tls.certificate", settings.Security.Certificate.Length > 0),
            ("firecloud.security.tls.client-ca", settings.Security.ClientCa.Length > 0),
            ("firecloud.security.tls.client-crl", settings.Security.ClientCrl.Length > 0),
            ("firecloud.security.secrets", settings.Access.HasSecret),
            ("firecloud.security.tls.subject-is-user", settings.Security.SubjectIsUser),
            ("firecloud.security.anonymous-access", settings.Access.Anonymous.Level),
            ("firecloud.security.protected-mode", settings.Security.IsProtected),
            ("firecloud.security.audit", settings.Security.Audit),
            ("firecloud.kv739", settings.Access.TextClient is not null),
        ];

    // The digest includes the file permissions, so that correcting them triggers a reload of a rejected file.
    private static string ComputeFileDigest(string path)
    {
        try
        {
            using var file = new FileStream(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);
            return Convert.ToHexString(SHA256.HashData(file)) + SecretFile.GetPermissionError(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException or NotSupportedException)
        {
            return "unreadable";
        }
    }

    // Returns the settings that take effect only at startup. An embedded node omits the Akka settings, which belong to the
    // application.
    private Dictionary<string, string> GetStartupValues(Config config)
    {
        var values = new Dictionary<string, string>();
        var settings = UnknownKeys
            .GetLeaves(NodeSettings.Reference, "firecloud")
            .Concat(UnknownKeys.GetLeaves(config, "firecloud"))
            .Concat(_followsSource ? UnknownKeys.GetLeaves(config, "akka") : []);
        foreach (var (path, value) in settings)
        {
            if (!Array.Exists(ReloadedPrefixes, prefix => path.StartsWith(prefix, StringComparison.Ordinal)))
                values[path] = SettingTypes.IsList(value) ? string.Join(',', SettingTypes.GetItems(value)) : value.GetString();
        }
        try
        {
            values[$"{Secrets.Section}.secrets"] = string.Join(',', Secrets.ReadMemberSecrets(config));
        }
        catch (ConfigurationException)
        {
            // Omit unreadable member secrets, so that they are reported as changed. The reload must continue, so that client
            // credentials can still be revoked.
        }
        return values;
    }

    private void ReportUnappliedChanges(Dictionary<string, string> values)
    {
        _startupValues ??= values;
        var changed = values
            .Keys.Union(_startupValues.Keys)
            .Where(path => values.GetValueOrDefault(path) != _startupValues.GetValueOrDefault(path));
        if (string.Join(", ", changed) is { Length: > 0 } paths)
            _log.Warning("F342 These settings have changed, but are read only when the node starts: {Settings}", paths);
    }

    private string ComputeDigest() => string.Join(' ', _files.Select(ComputeFileDigest));

    private void Load(SortedSet<string> files)
    {
        var config = _source(files);
        var next = NodeSettings.From(config);
        files.UnionWith(GetNamedFiles(next.Security, config));
        if (Security.HasUserList && !next.Security.HasUserList)
            throw new ConfigurationException(
                "firecloud.security.users is missing, which would allow unnamed client secrets to write every key. "
                    + "To remove all users, set it to []."
            );
        if (next.Security.HasUserList && !_initial.Access.HasSecret)
            throw new ConfigurationException(
                "firecloud.security.users cannot be added to a node that has started without a secret. Restart the node."
            );
        if (GetFixedSettings(next).Except(GetFixedSettings(_initial)).FirstOrDefault().Name is { } name)
            throw new ConfigurationException(
                $"This change of {name} cannot be applied to a running node. Undo the change or restart the node."
            );
        // A spare starts its data node with the reloaded configuration, so its address and data directory must not change.
        if (
            _initial.Join is not null
            && (next.Address, next.Storage.DataDirectory) != (_initial.Address, _initial.Storage.DataDirectory)
        )
            throw new ConfigurationException(
                "The address and the data directory of a running spare cannot change. Restart the spare."
            );
        var actions = _steps.ConvertAll(step => step(next.Security, config));
        Security = next.Security;
        Reloaded = config;
        actions.ForEach(apply => apply());
    }

    private sealed class Registration(SettingsReloader owner, ReloadStep step) : IDisposable
    {
        public void Dispose()
        {
            lock (owner._lock)
                owner._steps.Remove(step);
        }
    }
}
