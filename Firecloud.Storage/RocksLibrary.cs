using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Firecloud.Common.Runtime;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>Loads the native library of RocksDB.</summary>
internal static class RocksLibrary
{
    private const int CloneFs = 0x200;

    private static readonly Lazy<Exception?> LoadError = new(() =>
    {
        PreloadInIsolation();
        return TryInitializeBindings();
    });

    private static bool _isPreloaded;

    /// <summary>Loads the library, unless it is already loaded.</summary>
    /// <exception cref="StoreRefusedException">The library is missing or cannot run on this system.</exception>
    public static void Load()
    {
        if (LoadError.Value is not { } error)
            return;
        throw new StoreRefusedException(
            $"The native library of RocksDB cannot be loaded on this system ({RuntimeInformation.RuntimeIdentifier}). "
                + "Install a build for this platform (see docs/reference/artifacts.md), or set firecloud.storage.kind = memory.",
            error
        );
    }

    // Runs Preload on a thread that has its own working directory, so that the other threads of an application are not affected.
    // This method has no effect unless the system is Linux and permits the unshare call.
    private static void PreloadInIsolation()
    {
        if (_isPreloaded || !OperatingSystem.IsLinux())
            return;
        var thread = new Thread(() =>
        {
            try
            {
                if (Libc.unshare(CloneFs) == 0)
                    Preload();
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException or TypeLoadException)
            {
                // An unhandled exception would end the process. Opening the store reports a library that cannot be loaded.
            }
        });
        thread.Start();
        thread.Join();
    }

    /// <summary>
    /// Loads the library without searching the working directory. The bindings search that directory first, so anyone who can
    /// write to it could run code in this process. No other thread may use a relative path during the call.
    /// </summary>
    public static void Preload()
    {
        _isPreloaded = true;
        string workingDirectory;
        try
        {
            workingDirectory = Directory.GetCurrentDirectory();
            Directory.SetCurrentDirectory(workingDirectory);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return; // The working directory is inaccessible, so it could not be restored, and no library can be loaded from it.
        }
        Directory.SetCurrentDirectory(AppContext.BaseDirectory);
        try
        {
            _ = TryInitializeBindings(); // Load reports the error.
        }
        finally
        {
            Directory.SetCurrentDirectory(workingDirectory);
        }
    }

    // Returns the error, or null if the library has been loaded.
    private static Exception? TryInitializeBindings()
    {
        // The bindings cannot load the library from a path with characters outside the ANSI code page. They also try its name
        // without a path, which succeeds if the library is already loaded.
        if (OperatingSystem.IsWindows() && !NativeLibrary.TryLoad("rocksdb", typeof(Native).Assembly, searchPath: null, out _))
            return new DllNotFoundException("rocksdb.dll cannot be loaded.");
        try
        {
            RuntimeHelpers.RunClassConstructor(typeof(Native).TypeHandle);
            return null;
        }
        catch (TypeInitializationException e)
        {
            return e;
        }
    }
}
