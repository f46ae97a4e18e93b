using System.Text;
using Firecloud.Common.Runtime;
using Microsoft.Win32.SafeHandles;

namespace Firecloud.Host.Shell;

/// <summary>Provides a standard output stream that throws on a broken pipe, unlike the default console stream.</summary>
internal static class StandardOutput
{
    private static Stream? _stream;

    /// <summary>Gets the unbuffered standard output stream.</summary>
    public static Stream Stream => _stream ??= Open();

    /// <summary>Redirects <see cref="Console.Out"/> to <see cref="Stream"/>.</summary>
    public static void RedirectConsole() =>
        Console.SetOut(new StreamWriter(Stream, new UTF8Encoding(false)) { AutoFlush = true, NewLine = "\n" });

    /// <summary>Switches a Windows console from its legacy code page to UTF-8 until the process exits.</summary>
    public static void UseUtf8OnWindows()
    {
        if (!OperatingSystem.IsWindows() || Console.IsOutputRedirected)
            return;
        var previous = Console.OutputEncoding;
        Console.OutputEncoding = new UTF8Encoding(false);
        AppDomain.CurrentDomain.ProcessExit += (_, _) => Console.OutputEncoding = previous;
    }

    /// <summary>Writes raw bytes to standard output.</summary>
    /// <exception cref="IOException">The output device is full, or the reader has closed the pipe.</exception>
    public static void Write(ReadOnlySpan<byte> bytes) => Stream.Write(bytes);

    /// <summary>
    /// Calls an action when the reading end of standard output is closed. The closure is detected even while this process writes
    /// nothing.
    /// </summary>
    public static void OnClosed(Action action)
    {
        if (!Platform.UsesLinuxApis)
            return;
        new Thread(Wait) { IsBackground = true, Name = "stdout" }.Start();

        void Wait()
        {
            // Block until the reader closes the pipe. Because no events are requested, poll returns only on an error or a hangup.
            // Retry if a signal interrupts the call.
            var request = new Libc.PollRequest(Descriptor: 1, Requested: 0, Returned: 0);
            while (Libc.poll(ref request, 1, Timeout.Infinite) < 0) { }
            action();
        }
    }

    private static Stream Open()
    {
        // The .NET console stream silently ignores a broken pipe. On Unix, open the file descriptor directly to detect that
        // error.
        if (OperatingSystem.IsWindows())
            return Console.OpenStandardOutput();
        try
        {
            var output = new FileStream(new SafeFileHandle(1, ownsHandle: false), FileAccess.Write, bufferSize: 0);
            // If the output is a regular file, use the console stream. A FileStream tracks its own position, so it would
            // overwrite error messages that are redirected to the same file.
            return output.CanSeek ? Console.OpenStandardOutput() : output;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            // Standard output is closed, or FileStream does not support its file type.
            return Console.OpenStandardOutput();
        }
    }
}

/// <summary>Thrown when the result of a command cannot be written to standard output.</summary>
internal sealed class OutputFailedException(string message, Exception cause) : IOException(message, cause);
