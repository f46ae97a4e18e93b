using System.Runtime.CompilerServices;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>Loads the native library of RocksDB.</summary>
internal static class RocksLibrary
{
    /// <summary>
    /// Loads the library without searching the working directory. The bindings search that directory first, so anyone who can
    /// write to it could run code in this process. No other thread may use a relative path during the call.
    /// </summary>
    public static void Preload()
    {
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
            RuntimeHelpers.RunClassConstructor(typeof(Native).TypeHandle);
        }
        catch (TypeInitializationException)
        {
            // Ignore the error here. Opening the store throws the same exception, which is then reported.
        }
        finally
        {
            Directory.SetCurrentDirectory(workingDirectory);
        }
    }
}
