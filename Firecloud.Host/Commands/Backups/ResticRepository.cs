using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Firecloud.Host.Backup;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Backups;

/// <summary>
/// Stores backups in a restic repository, which belongs to the cluster that wrote its latest snapshot. Each snapshot has a tag
/// with the ID of its cluster, so that <c>restic forget</c> can count the snapshots of each cluster separately.
/// </summary>
/// <param name="commandLine">The restic program and its global options.</param>
/// <param name="replaced">The ID of another cluster from which this one may take over the repository, or null.</param>
internal sealed class ResticRepository(string[] commandLine, ulong? replaced)
{
    private const string Host = "firecloud";
    private const string FileName = "firecloud.backup";
    private const string TagPrefix = "cluster=";
    private const int MaxOutputBytes = 4 << 20;

    private readonly Uploader _restic = new(commandLine) { ExplainExit = ExplainExit };

    /// <summary>Parses a hexadecimal cluster ID, and returns null if it is invalid.</summary>
    public static ulong? ParseId(string? text) =>
        ulong.TryParse(text, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var id) ? id : null;

    /// <summary>Writes a backup to a temporary file, and stores that file as a snapshot.</summary>
    /// <param name="write">A function that writes a backup to a path, and first passes the cluster's ID to a callback.</param>
    /// <param name="cancellationToken">A token that cancels the backup.</param>
    /// <exception cref="UploadFailedException">Restic failed, or the repository belongs to another cluster.</exception>
    public async Task<BackupSummary> UploadAsync(
        Func<string, Action<ulong>, Task<BackupSummary>> write,
        CancellationToken cancellationToken
    )
    {
        // This removes only stale locks, such as that of a killed prune, which would block every later run.
        await _restic.QueryAsync(["unlock"], MaxOutputBytes, cancellationToken);
        var owner = await FindOwnerAsync(cancellationToken);
        var tag = "";
        return await BackupStreams.UploadAsync(path => write(path, CheckOrigin), StoreAsync, cancellationToken);

        void CheckOrigin(ulong origin)
        {
            if (owner is { } other && other != origin && other != replaced)
            {
                throw new UploadFailedException(
                    $"No backup was taken, because the repository belongs to cluster {other:x16}, and this is cluster "
                        + $"{origin:x16}. Give this cluster its own repository. If it replaces that cluster and has been "
                        + $"restored, run the command once with --replaces {other:x16}.",
                    ExitCodes.BadInput
                );
            }
            tag = $"{TagPrefix}{origin:x16}";
        }

        Task StoreAsync(FileStream file) =>
            _restic.UploadAsync(
                file,
                ["backup", "--host", Host, "--tag", tag, "--stdin", "--stdin-filename", FileName],
                cancellationToken
            );
    }

    // A retry cannot help after the codes 10 and 12. Restic's manual requires that unknown codes count as failures.
    private static (string Advice, int ExitCode) ExplainExit(int code) =>
        code switch
        {
            3 => ("Its snapshot is incomplete. Check its output.", ExitCodes.OutputFailed),
            10 => ("The repository does not exist. Check RESTIC_REPOSITORY, or run 'restic init'.", ExitCodes.BadInput),
            11 => (
                "The repository is locked. A run removes the lock of a killed process after 30 minutes.",
                ExitCodes.OutputFailed
            ),
            12 => ("The password is wrong. Check RESTIC_PASSWORD.", ExitCodes.BadInput),
            _ => ("Check its output.", ExitCodes.OutputFailed),
        };

    // Returns null if the repository has no backup.
    private async Task<ulong?> FindOwnerAsync(CancellationToken cancellationToken)
    {
        string[] list = ["snapshots", "--json", "--host", Host, "--latest", "1"];
        var snapshots = ParseSnapshots(await _restic.QueryAsync(list, MaxOutputBytes, cancellationToken));
        if (snapshots.MaxBy(snapshot => (DateTimeOffset)snapshot!["time"]!) is not { } latest)
            return null;
        var tags = latest["tags"]?.AsArray().Select(tag => (string)tag!) ?? [];
        return tags.FirstOrDefault(tag => tag.StartsWith(TagPrefix, StringComparison.Ordinal)) is { } found
            ? ParseId(found[TagPrefix.Length..])
            : await ReadClusterIdAsync((string)latest["id"]!, cancellationToken);
    }

    private static JsonArray ParseSnapshots(byte[] output)
    {
        try
        {
            return JsonNode.Parse(output)?.AsArray() ?? [];
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException)
        {
            throw new UploadFailedException(
                $"No backup was taken, because 'restic snapshots --json' did not print a list: {e.Message}",
                ExitCodes.BadInput
            );
        }
    }

    // Reads the header of a snapshot without a tag. The download is killed after its start, so it must not take a lock.
    private async Task<ulong> ReadClusterIdAsync(string snapshot, CancellationToken cancellationToken)
    {
        var start = await _restic.QueryAsync(["dump", "--no-lock", snapshot, FileName], 1 << 16, cancellationToken);
        return BackupReader.ReadHeader($"The snapshot {snapshot}", start).ClusterId;
    }
}
