using System.IO.Pipelines;
using System.Runtime.CompilerServices;

namespace Firecloud.Server.Access;

/// <summary>
/// The decrypted side of a TLS session. A read returns the data of many records, because a pipeline that is split into many
/// batches needs round trips and a sync for each of them. Kestrel would read 4 KiB at a time.
/// </summary>
internal sealed record TlsTransport(PipeReader Input, PipeWriter Output) : IDuplexPipe
{
    private static readonly StreamPipeReaderOptions Options = new(
        bufferSize: 32 * 1024,
        minimumReadSize: 16 * 1024,
        leaveOpen: true,
        useZeroByteReads: true
    );

    /// <summary>Creates the input of an established session.</summary>
    /// <param name="tls">The stream that decrypts the records.</param>
    /// <param name="records">The reader from which that stream gets the records.</param>
    public static PipeReader CreateInput(Stream tls, TlsRecordReader records) =>
        PipeReader.Create(new DecryptedStream(tls, records), Options);

    private sealed class DecryptedStream(Stream tls, TlsRecordReader records) : Stream
    {
        public override bool CanRead => true;

        public override bool CanSeek => false;

        public override bool CanWrite => false;

        public override long Length => throw new NotSupportedException();

        public override long Position
        {
            get => throw new NotSupportedException();
            set => throw new NotSupportedException();
        }

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            buffer.IsEmpty ? tls.ReadAsync(buffer, cancellationToken) : ReadAvailableAsync(buffer, cancellationToken);

        public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

        public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

        public override void Flush() => throw new NotSupportedException();

        public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

        public override void SetLength(long value) => throw new NotSupportedException();

        [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
        private async ValueTask<int> ReadAvailableAsync(Memory<byte> buffer, CancellationToken cancellationToken)
        {
            var total = 0;
            try
            {
                bool hasMore;
                do
                {
                    var length = await tls.ReadAsync(buffer[total..], cancellationToken).ConfigureAwait(false);
                    records.Meter.OnDecrypted(length);
                    total += length;
                    hasMore = length > 0 && records.HasWithheldInput;
                    records.MustNotWaitForClient = true;
                } while (hasMore && total < buffer.Length && !cancellationToken.IsCancellationRequested);
            }
            catch (TlsRecordReader.NoInputException)
            {
                // The withheld input was an incomplete record, or records without data.
            }
            finally
            {
                records.MustNotWaitForClient = false;
            }
            return total;
        }
    }
}
