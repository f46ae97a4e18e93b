using System.ComponentModel;
using System.Diagnostics;
using Firecloud.Common.Runtime;
using Firecloud.Host.Jobs;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Runs the program that stores a backup.</summary>
/// <remarks>
/// The program's standard input is the complete file. With a pipe, the program could not distinguish the death of this process
/// from the end of the backup, and would store a truncated one.
/// </remarks>
internal sealed class Uploader
{
    private const int StandardInput = 0;

    // The last second remains for killing the program and reporting the outcome.
    private static readonly TimeSpan TerminationTimeout = CommandCancellation.CleanupTimeout - TimeSpan.FromSeconds(1);

    private readonly string _path;
    private readonly string[] _arguments;

    /// <param name="commandLine">The name of the program and its arguments.</param>
    /// <exception cref="UploadFailedException">The program does not exist.</exception>
    public Uploader(string[] commandLine)
    {
        _path =
            Launcher.Find(commandLine[0]) is { } path && File.Exists(path)
                ? Path.GetFullPath(path)
                : throw new UploadFailedException(
                    $"No backup was taken, because '{commandLine[0]}' was not found. Install it, or specify its path.",
                    ExitCodes.CommandNotFound
                );
        _arguments = commandLine[1..];
    }

    /// <summary>Gets a function that returns the explanation of a nonzero exit code, and the exit code of this process.</summary>
    public Func<int, (string Advice, int ExitCode)> ExplainExit { get; init; } =
        _ => ("Check its output.", ExitCodes.OutputFailed);

    /// <summary>Runs the program with further arguments, and returns the start of its standard output.</summary>
    /// <exception cref="UploadFailedException">The program failed.</exception>
    public async Task<byte[]> QueryAsync(string[] arguments, int maxBytes, CancellationToken cancellationToken)
    {
        using var process = Start(new ProcessStartInfo(_path, [.. _arguments, .. arguments]) { RedirectStandardOutput = true });
        var output = new byte[maxBytes];
        int length;
        try
        {
            var stream = process.StandardOutput.BaseStream;
            length = await stream.ReadAtLeastAsync(output, maxBytes, throwOnEndOfStream: false, cancellationToken);
        }
        catch (OperationCanceledException)
        {
            await TerminateAsync(process);
            throw;
        }
        if (length == maxBytes)
            process.Kill(entireProcessTree: true);
        else
            await WaitForSuccessAsync(process, cancellationToken);
        return output[..length];
    }

    /// <summary>Passes a temporary file and further arguments to the program, and waits until the program has exited.</summary>
    /// <exception cref="UploadFailedException">The program failed, or did not read the whole file.</exception>
    public async Task UploadAsync(FileStream file, string[] arguments, CancellationToken cancellationToken)
    {
        // The open file stays readable, and a process that is killed during a long upload leaves no unencrypted data behind.
        File.Delete(file.Name);
        cancellationToken.ThrowIfCancellationRequested();
        // Process cannot redirect standard input to a file, so the program inherits it.
        if (Libc.dup2((int)file.SafeFileHandle.DangerousGetHandle(), StandardInput) < 0)
            throw CreateError("cannot be given the backup as its standard input. Run the command again.");
        using var process = Start(new ProcessStartInfo(_path, [.. _arguments, .. arguments]));
        await WaitForSuccessAsync(process, cancellationToken);
        // Both processes share the position in the file.
        long readBytes = Libc.lseek(StandardInput, 0, (int)SeekOrigin.Current);
        if (readBytes != file.Length)
            throw CreateError($"read only {readBytes} of {file.Length} bytes. Make it read its standard input to the end.");
    }

    // SIGTERM comes first, so that the program can abort its upload and release its locks.
    private static async Task TerminateAsync(Process process)
    {
        _ = Libc.kill(process.Id, Libc.SigTerm);
        try
        {
            await process.WaitForExitAsync().WaitAsync(TerminationTimeout);
        }
        catch (TimeoutException)
        {
            process.Kill(entireProcessTree: true);
        }
    }

    private async Task WaitForSuccessAsync(Process process, CancellationToken cancellationToken)
    {
        try
        {
            await process.WaitForExitAsync(cancellationToken);
        }
        catch (OperationCanceledException)
        {
            await TerminateAsync(process);
            throw;
        }
        if (process.ExitCode == 0)
            return;
        var (advice, exitCode) = ExplainExit(process.ExitCode);
        throw CreateError($"exited with code {process.ExitCode}. {advice}", exitCode);
    }

    private Process Start(ProcessStartInfo info)
    {
        try
        {
            return Process.Start(info)!;
        }
        catch (Win32Exception e)
        {
            throw CreateError($"cannot be executed. Check its permissions. {e.Message}", ExitCodes.CannotExecute);
        }
    }

    private UploadFailedException CreateError(string reason, int exitCode = ExitCodes.OutputFailed) =>
        new($"The backup does not count, because {_path} {reason}", exitCode);
}

/// <summary>Thrown when the program that should store a backup has not done so.</summary>
internal sealed class UploadFailedException(string message, int exitCode) : Exception(message)
{
    public int ExitCode => exitCode;
}
