using Firecloud.Host.Backup;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Backups;

/// <summary>
/// Connects backups to standard input and output through a private temporary file. The file is needed because a backup is
/// rewritten if transactions commit while it runs, and because a restore verifies all data before it writes any.
/// </summary>
internal static class BackupStreams
{
    /// <summary>The file name that selects standard input or standard output.</summary>
    public const string Name = "-";

    /// <summary>Runs an operation that creates a backup file, and copies the file to standard output.</summary>
    public static Task<BackupSummary> WriteAsync(Func<string, Task<BackupSummary>> write, CancellationToken cancellationToken) =>
        WithTemporaryFileAsync(async path =>
        {
            var summary = await write(path);
            await using var file = File.OpenRead(path);
            try
            {
                await CopyAsync(file, StandardOutput.Stream, cancellationToken);
            }
            catch (IOException e)
            {
                throw new OutputFailedException(e.Message, e);
            }
            return summary;
        });

    /// <summary>Runs an operation that creates a backup file, verifies the file, and passes it to a program.</summary>
    public static Task<BackupSummary> UploadAsync(
        Func<string, Task<BackupSummary>> write,
        Func<FileStream, Task> upload,
        CancellationToken cancellationToken
    ) =>
        WithTemporaryFileAsync(async path =>
        {
            var summary = await write(path);
            FirecloudBackup.Verify(path, progress: null, cancellationToken);
            await using var file = File.OpenRead(path);
            await upload(file);
            return summary;
        });

    /// <summary>Runs an operation that reads the named backup file, which may be standard input.</summary>
    public static Task<BackupSummary> ReadAsync(
        string name,
        Func<string, Task<BackupSummary>> read,
        CancellationToken cancellationToken
    ) =>
        name != Name
            ? read(BackupDirectory.ResolveFile(name))
            : WithTemporaryFileAsync(async path =>
            {
                await using (var file = File.Create(path))
                    await CopyAsync(Console.OpenStandardInput(), file, cancellationToken);
                try
                {
                    return await read(path);
                }
                catch (BackupFileException e)
                {
                    throw new BackupFileException(e.Message.Replace(path, "Standard input", StringComparison.Ordinal), e);
                }
            });

    // WaitAsync is needed because a blocked read or write on a standard stream ignores the cancellation token.
    private static Task CopyAsync(Stream source, Stream destination, CancellationToken cancellationToken) =>
        source.CopyToAsync(destination, cancellationToken).WaitAsync(cancellationToken);

    private static async Task<BackupSummary> WithTemporaryFileAsync(Func<string, Task<BackupSummary>> run)
    {
        DirectoryInfo? directory = null;
        try
        {
            directory = Directory.CreateTempSubdirectory("firecloud-");
            return await run(Path.Combine(directory.FullName, "backup")) with { File = Name };
        }
        catch (Exception e) when (e is (IOException and not OutputFailedException) or UnauthorizedAccessException)
        {
            throw new BackupFileException(
                $"The backup cannot be buffered in {Path.GetTempPath()}: {e.Message} Set TMPDIR to a writable directory with enough space.",
                e
            );
        }
        finally
        {
            directory?.Delete(recursive: true);
        }
    }
}
